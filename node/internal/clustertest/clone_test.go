package clustertest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore/timeline"
	"github.com/streambus/streambus/partition"
)

func snapshotOf(disk *env.MemFS) *env.MemFS { return disk.Crash(100, rand.New(rand.NewPCG(1, 1))) }

// startTiering starts a node without backups, which would delay deletions by themselves.
func (b *backupTest) startTiering(disk env.FS) {
	b.node = startNode(b, disk, "remote.log.storage.system.enable=true", "remote.log.storage.url=file://"+b.dir,
		"log.retention.check.interval.ms=100", "admin.listener=127.0.0.1:0")
	b.client = client(b, b.node)
}

func (b *backupTest) awaitTiered(what string, ok func(partition.Span) bool) {
	b.Helper()
	testwait.Until(b, what, func() bool {
		s, err := leader(b, b.node, "tiered", 0).Span()
		return err == nil && ok(s)
	})
}

func (b *backupTest) offload(value string) {
	b.upload(value)
	b.awaitTiered("the records leave the disk", func(s partition.Span) bool { return s.Local == s.Acknowledged })
}

func (b *backupTest) fork(takeOver bool) {
	var to operations.Target
	to.Bootstrap = []string{b.node.Addr()}
	_, err := operations.ForkTimeline(b.Context(), to, operations.ForkTimelineOptions{TakeOver: takeOver})
	b.check(err)
}

func (b *backupTest) forkAndRestart(disk env.FS, takeOver bool) {
	b.fork(takeOver)
	stopNode(b, b.node)
	b.startTiering(disk)
}

func TestCloneIsReadOnlyUntilItForks(t *testing.T) {
	original := newBackupTest(t)
	disk := env.NewMem()
	original.startTiering(disk)
	original.createTiered()
	original.offload("a")
	stopNode(t, original.node)
	cloneDisk := snapshotOf(disk)
	original.startTiering(disk)
	original.offload("b")

	clone := *original
	clone.startTiering(cloneDisk)
	onCallAt(t, clone.node).finds("timeline_conflict another cluster")
	clone.expectServed("tiered", "a.")
	if err := clone.node.Store.Delete(t.Context(), "any"); err == nil {
		t.Error("the clone may delete objects")
	}
	clone.forkAndRestart(cloneDisk, false)
	clone.offload("x")
	clone.expectServed("tiered", "a.x.")
	original.offload("c")
	original.expectServed("tiered", "abc.")
}

func TestOriginalTakesOverFromCloneThatStartedFirst(t *testing.T) {
	for name, destroy := range map[string]func(*backupTest){
		"topic deleted": func(b *backupTest) {
			_, err := kadm.NewClient(b.client).DeleteTopic(b.Context(), "tiered")
			b.check(err)
		},
		"records deleted": func(b *backupTest) {
			b.deleteRecords("tiered", 2)
			b.upload("x")
		},
		"tiering disabled": func(b *backupTest) {
			for _, enable := range []string{"false", "true"} {
				_, err := kadm.NewClient(b.client).AlterTopicConfigs(b.Context(), []kadm.AlterConfig{
					{Name: "remote.storage.enable", Value: &enable}, {Name: "remote.log.delete.on.disable", Value: text("true")},
				}, "tiered")
				b.check(err)
				b.awaitTiered("the records are given up", func(s partition.Span) bool { return s.Start == 2 })
			}
			b.upload("x")
		},
	} {
		t.Run(name, func(t *testing.T) {
			original := newBackupTest(t)
			disk := env.NewMem()
			original.startTiering(disk)
			original.createTiered()
			original.upload("a")
			original.offload("b")
			stopNode(t, original.node)
			clone := *original
			clone.startTiering(snapshotOf(disk))
			destroy(&clone)

			original.startTiering(disk)
			original.expectServed("tiered", "ab.")
			original.forkAndRestart(disk, true)
			original.offload("c")
			original.expectVerified()
			original.expectServed("tiered", "ab.c.")
			onCallAt(t, clone.node).finds("timeline_conflict another cluster")
		})
	}
}

func TestClusterInConflictKeepsItsObjects(t *testing.T) {
	original := newBackupTest(t)
	disk := env.NewMem()
	original.startTiering(disk)
	original.createTiered()
	original.offload("a")
	stopNode(t, original.node)
	clone := *original
	cloneDisk := snapshotOf(disk)
	clone.startTiering(cloneDisk)
	clone.upload("x")
	stopNode(t, clone.node)
	time.Sleep(20 * time.Millisecond) // the times of files are coarse
	retire := backup.RetireOptions{Timeline: timeline.Initial, SilentSince: time.Now()}
	time.Sleep(20 * time.Millisecond)

	original.startTiering(disk)
	onCallAt(t, original.node).finds("timeline_conflict another cluster")
	if _, _, err := backup.Retire(t.Context(), original.node.UnguardedStore, retire); err == nil || !strings.Contains(err.Error(), "may be in use") {
		t.Errorf("retiring the timeline: %v", err)
	}
	clone.startTiering(cloneDisk)
	if err := clone.node.Store.Delete(t.Context(), "any"); err == nil || !strings.Contains(err.Error(), "deletions wait") {
		t.Errorf("a deletion by the clone: %v", err)
	}
	onCallAt(t, clone.node).finds("deletions_wait the marker is writers/")
	original.expectServed("tiered", "a.")
}

func TestParentIsRetiredBeforeTheForkRestarts(t *testing.T) {
	b := newBackupTest(t)
	disk := env.NewMem()
	b.startTiering(disk)
	b.createTiered()
	b.offload("a")
	stopNode(t, b.node)
	snapshot := snapshotOf(disk)
	b.startTiering(disk)
	b.upload("b")
	stopNode(t, b.node)

	b.startTiering(snapshot)
	b.fork(true)
	_, _, err := backup.Retire(t.Context(), b.node.UnguardedStore, backup.RetireOptions{Timeline: "initial", SilentSince: time.Now().Add(time.Hour)})
	b.check(err)
	stopNode(t, b.node)
	b.startTiering(snapshot)
	b.expectServed("tiered", "a.")
}

// The test's writers have no guard, like those of an older release.
func TestForeignRoundFailsVerifyAndRestore(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	produce(t, b.client, "plain", "a")
	before, _ := b.round()
	own := b.writer
	b.writer = nil
	produce(t, b.client, "plain", "b")
	b.round()
	b.expectVerified() // so far the node may have restarted
	b.writer = own
	b.round()

	if problems := b.problems(); !slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, "foreign round") }) {
		t.Errorf("verify: %q", problems)
	}
	if _, err := b.read("plain", time.Time{}); !errors.Is(err, backup.ErrGaps) {
		t.Errorf("restore across the foreign round: %v", err)
	}
	b.expectBackup("plain", before, "a")
}
