package clustertest

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
	"github.com/streambus/streambus/partition"
)

// createDiskless creates the topic "tiered" as a diskless topic with some records.
func (b *backupTest) createDiskless(values ...string) {
	_, err := kadm.NewClient(b.client).CreateTopic(b.Context(), 1, 1, map[string]*string{"diskless.enable": text("true")}, "tiered")
	b.check(err)
	produce(b, b.client, "tiered", values...)
}

// dropReferences tiers the topic's records. Later records stay in WAL objects.
func (b *backupTest) dropReferences() {
	for _, retention := range []string{"1", "3600000"} {
		results, err := kadm.NewClient(b.client).AlterTopicConfigs(b.Context(), []kadm.AlterConfig{{Name: "local.retention.ms", Value: &retention}}, "tiered")
		b.check(err)
		b.check(results[0].Err)
		b.awaitTiered("the references are dropped", func(s partition.Span) bool { return s.Local == s.Acknowledged })
	}
}

// initialWAL returns the paths of the initial timeline's WAL objects.
func (b *backupTest) initialWAL() []string {
	paths, err := filepath.Glob(filepath.Join(b.dir, b.node.Quorum().Image().ClusterID(), "wal", "*"))
	b.check(err)
	return paths
}

func (b *backupTest) deleteInitialWAL() {
	paths := b.initialWAL()
	if len(paths) == 0 {
		b.Fatal("there are no WAL objects")
	}
	for _, path := range paths {
		b.check(os.Remove(path))
	}
}

func TestDisklessRestoreNeedsNoWALObject(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem(), "log.retention.check.interval.ms=100")
	b.createDiskless("a")
	first, _ := b.round()
	b.dropReferences()
	produce(t, b.client, "tiered", "b")
	b.round()
	b.expectVerified()
	stopNode(t, b.node)
	b.deleteInitialWAL()

	b.expectBackup("tiered", first, "a")
	b.expectBackup("tiered", time.Time{}, "ab")
	b.startRestored(backup.Selection{})
	b.expectServed("tiered", "ab.")
	if paths := b.initialWAL(); len(paths) > 0 {
		t.Errorf("the restored cluster has written %q", paths)
	}
}

func TestDisklessMetadataRestoreKeepsLaterRecords(t *testing.T) {
	b := newBackupTest(t)
	e := env.System()
	dir := t.TempDir()
	b.start(e.FS, "log.dirs="+dir, "diskless.gc.interval.ms=1000")
	b.createDiskless("a")
	b.round()
	epoch := b.node.Quorum().Image().Diskless().Epoch
	testwait.Until(t, "the upload epoch advances", func() bool { return b.node.Quorum().Image().Diskless().Epoch > epoch+1 })
	produce(t, b.client, "tiered", "b")
	stopNode(t, b.node)
	b.check(os.RemoveAll(filepath.Join(dir, "raft")))

	catalog, err := backup.Open(t.Context(), b.store, backup.Selection{}, nil)
	b.check(err)
	point, err := catalog.Point(t.Context(), time.Time{})
	b.check(err)
	_, err = catalog.RestoreMetadata(point, backup.Target{Env: e, NodeID: 1, Broker: true, Dirs: []string{dir}}, false)
	b.check(err)
	b.start(e.FS, "log.dirs="+dir)
	b.expectServed("tiered", "ab.")
}

func TestDisklessClusterMovesToCopiedStore(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.startTiering(disk)
	b.createDiskless("a")
	stopNode(t, b.node)
	b.dir = t.TempDir()
	copied, err := objstore.Open("file://"+b.dir, objstore.Options{Env: env.System(), Attempts: 1})
	b.check(err)
	_, err = backup.Copy(t.Context(), b.store, copied, func(int64) {})
	b.check(err)
	b.startTiering(disk)
	b.expectServed("tiered", "a.")
}

// snapshotDiskless returns a snapshot with a reference to the record a. The original continues with the record b.
func (b *backupTest) snapshotDiskless() *env.MemFS {
	disk := env.NewMem()
	b.startTiering(disk)
	b.createDiskless("a")
	stopNode(b, b.node)
	snapshot := snapshotOf(disk)
	b.startTiering(disk)
	produce(b, b.client, "tiered", "b")
	return snapshot
}

// startCollecting starts a node that deletes WAL objects within seconds.
func (b *backupTest) startCollecting(disk env.FS) {
	b.node = startNode(b, disk, "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+b.dir,
		"log.retention.check.interval.ms=100", "diskless.gc.interval.ms=1000", "remote.log.delete.delay.ms=1", "admin.listener=127.0.0.1:0")
	b.client = client(b, b.node)
}

func TestDisklessForkLeavesOriginalWALObjects(t *testing.T) {
	original := newBackupTest(t)
	snapshot := original.snapshotDiskless()
	before := original.initialWAL()
	clone := *original
	clone.startCollecting(snapshot)
	onCallAt(t, clone.node).finds("timeline_conflict another cluster")
	clone.fork(false)
	stopNode(t, clone.node)
	clone.startCollecting(snapshot)
	clone.expectServed("tiered", "a.")
	clone.dropReferences()
	testwait.Until(t, "only the original's WAL objects remain", func() bool {
		all, err := filepath.Glob(original.dir + "/*/wal/*")
		return err == nil && slices.Equal(all, before)
	})
	original.expectServed("tiered", "ab.")
}

func TestRetiredParentKeepsWALObjectsWhileForkNeedsThem(t *testing.T) {
	b := newBackupTest(t)
	snapshot := b.snapshotDiskless()
	stopNode(t, b.node)
	b.startTiering(snapshot)
	b.fork(true)
	_, _, err := backup.Retire(t.Context(), b.store, backup.RetireOptions{Timeline: timeline.Initial, SilentSince: time.Now().Add(time.Hour)})
	b.check(err)
	if len(b.initialWAL()) == 0 {
		t.Fatal("the inherited WAL objects were deleted")
	}
	stopNode(t, b.node)
	b.startCollecting(snapshot)
	b.expectServed("tiered", "a.")
	b.dropReferences()
	testwait.Until(t, "the inherited WAL objects are deleted", func() bool { return b.node.SweepStore() == nil && len(b.initialWAL()) == 0 })
	b.expectServed("tiered", "a..")
}

func TestDisklessSnapshotOutlivesItsWALObjects(t *testing.T) {
	b := newBackupTest(t)
	snapshot := b.snapshotDiskless()
	b.dropReferences()
	stopNode(t, b.node)
	b.deleteInitialWAL()
	b.startTiering(snapshot)
	b.forkAndRestart(snapshot, true)
	b.expectServed("tiered", "a.")
	b.dropReferences()
	b.expectServed("tiered", "a..")
}

func TestDisklessForkDoesNotInheritLaterCommit(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.startTiering(disk)
	b.createDiskless("a")
	writer := client(t, b.node, kgo.TransactionalID("writer"))
	b.check(writer.BeginTransaction())
	produce(t, writer, "tiered", "x")
	snapshot := snapshotOf(disk)
	b.check(writer.EndTransaction(t.Context(), kgo.TryCommit))
	b.dropReferences()
	stopNode(t, b.node)
	b.startTiering(disk) // advances the writer token
	produce(t, b.client, "tiered", "y")
	stopNode(t, b.node)

	b.startTiering(snapshot)
	b.forkAndRestart(snapshot, true)
	transact(t, client(t, b.node, kgo.TransactionalID("writer"), kgo.DefaultProduceTopic("tiered")), "b") // aborts x
	b.dropReferences()
	consumer := client(t, b.node, kgo.ConsumeTopics("tiered"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	got := ""
	for len(got) < 2 {
		consumer.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
	}
	if got != "ab" {
		t.Errorf("the committed records are %q, want ab", got)
	}
}
