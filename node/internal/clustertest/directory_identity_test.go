package clustertest

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/node/internal/datadirs"
)

const ownMetadataDir = "metadata.log.dir=meta"

// newDisk is the operator's step after a disk was replaced.
func newDisk(fs env.FS, dir string) error {
	return errors.Join(fs.MkdirAll(dir), fs.WriteFileAtomic(dir+"/replaced", nil))
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// unmount leaves an empty mount point. The result checks that nothing was written there, and mounts the disk again.
func unmount(t *testing.T, fs env.FS, dir string) (mount func()) {
	t.Helper()
	noErrors(t, fs.Rename(dir, dir+".unmounted"), fs.MkdirAll(dir+"/lost+found"))
	return func() {
		t.Helper()
		if names, _ := fs.List(dir); len(names) != 1 {
			t.Errorf("the mount point %s has %v", dir, names)
		}
		noErrors(t, fs.RemoveAll(dir), fs.Rename(dir+".unmounted", dir))
	}
}

func swapMounts(t *testing.T, fs env.FS, a, b string) {
	t.Helper()
	noErrors(t, fs.Rename(a, "swap"), fs.Rename(b, a), fs.Rename("swap", b))
}

func expectStartError(t *testing.T, fs env.FS, want string, settings ...string) {
	t.Helper()
	n, err := tryNode(t, fs, settings...)
	if err == nil {
		stopNode(t, n)
	}
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Fatalf("the start returned %v, want %q", err, want)
	}
}

// expectIntact starts and stops a node on the disks of spreadAndStop.
func expectIntact(t *testing.T, fs env.FS, raftDir string, settings ...string) {
	t.Helper()
	n := startNode(t, fs, settings...)
	expectRecordCounts(t, n, "orders", 1)
	if n.raftDir() != raftDir || n.LostRecords {
		t.Errorf("the metadata is in %s, want %s; lost: %+v", n.raftDir(), raftDir, n.LostRecords)
	}
	stopNode(t, n)
}

// awaitOfflineReplicas waits until both APIs of a node list offline replicas for exactly these partitions of "orders".
func awaitOfflineReplicas(t *testing.T, n *Node, want []kafkaproto.PartitionID) {
	t.Helper()
	broker := client(t, n).SeedBrokers()[0]
	testwait.Until(t, fmt.Sprint("offline replicas of ", want), func() bool {
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), broker)
		noErrors(t, err)
		described, err := kmsg.NewPtrDescribeTopicPartitionsRequest().RequestWith(t.Context(), broker)
		noErrors(t, err)
		var got []kafkaproto.PartitionID
		for i, p := range metadata.Topics[0].Partitions {
			if !slices.Equal(p.OfflineReplicas, described.Topics[0].Partitions[i].OfflineReplicas) {
				return false
			}
			if len(p.OfflineReplicas) > 0 {
				got = append(got, kafkaproto.PartitionID(p.Partition))
			}
		}
		return slices.Equal(got, want)
	})
}

func TestEmptyMountPointStaysOfflineUntilItIsConfirmed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		other := spreadAndStop(t, fs)
		expectUnused := func() {
			t.Helper()
			n := startNode(t, fs, twoDirs)
			if err := n.LogDirs[1].Err; !strings.Contains(fmt.Sprint(err), "other/replaced") {
				t.Errorf("the directory reports %v", err)
			}
			awaitOfflineReplicas(t, n, other)
			stopNode(t, n)
		}
		mount := unmount(t, fs, "other")
		expectUnused()
		expectUnused()
		mount()
		n := startNode(t, fs, twoDirs)
		expectRecordCounts(t, n, "orders", 1)
		awaitOfflineReplicas(t, n, nil)
		stopNode(t, n)

		// Start scripts run kafka-storage format at every start, so that is no confirmation.
		noErrors(t, fs.RemoveAll("other"))
		put(t, fs, map[string]string{"other/meta.properties": "version=1\nnode.id=1\n"})
		expectUnused()

		noErrors(t, newDisk(fs, "other"))
		n = startNode(t, fs, twoDirs, "unsafe.accept.corruption=true")
		noErrors(t, deliverTo(t, n, "orders", other[0], "new"))
		stopNode(t, n)
		if names, _ := fs.List("other"); slices.Contains(names, "replaced") {
			t.Error("the confirmation was not removed")
		}
		mount = unmount(t, fs, "other")
		expectUnused()
		mount()
	})
}

func TestEveryBrokerListsReplicasOfFailedLogDirAsOffline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newDirOutage(t, 1)
		o.start(3)
		o.start(4)
		failed := []kafkaproto.PartitionID{o.id, o.id + 2}
		awaitOfflineReplicas(t, o.first, failed)
		o.restart(replaceOther, twoDirs)
		awaitOfflineReplicas(t, o.brokers[3], failed)
		o.electUnclean()
		awaitOfflineReplicas(t, o.first, nil)
	})
}

func TestLogDirsAreRecognizedAtAnyPathAndPosition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		spreadAndStop(t, fs)
		expectIntact(t, fs, "data/raft", "log.dirs=other,data")
		swapMounts(t, fs, "data", "other")
		expectIntact(t, fs, "other/raft", twoDirs)
		noErrors(t, fs.Rename("other", "renamed"), fs.MkdirAll("added/lost+found"))
		expectIntact(t, fs, "renamed/raft", "log.dirs=added,data,renamed")
		stopNode(t, startNode(t, fs, "log.dirs=data,renamed")) // forgets the removed directory, which had no replicas
		expectIntact(t, fs, "renamed/raft", "log.dirs=data,renamed,another")
		put(t, fs, map[string]string{"data/raft/store/stale": ""})
		expectStartError(t, fs, "both data/raft and renamed/raft", "log.dirs=data,renamed")
	})
}

func TestNodeDoesNotStartWithoutItsMetadataDisk(t *testing.T) {
	for name, c := range map[string]struct {
		disk     string
		unlisted bool
		settings []string
	}{
		"first":            {"data", false, []string{twoDirs}},
		"first from 0.6.0": {"data", true, []string{twoDirs}},
		"separate":         {"meta", false, []string{ownMetadataDir}},
		"controller":       {"meta", false, []string{ownMetadataDir, "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := env.NewMem()
				n := startNode(t, fs, c.settings...) // without records, which would stop the start too
				if c.unlisted {
					noErrors(t, n.LogDirs[1].Directory.SetNote(metadatadir.NoteLogDirs, ""))
				}
				stopNode(t, n)
				mount := unmount(t, fs, c.disk)
				expectStartError(t, fs, "mount the disk", c.settings...)
				mount()
				stopNode(t, startNode(t, fs, c.settings...))

				noErrors(t, fs.RemoveAll(c.disk), newDisk(fs, c.disk))
				expectStartError(t, fs, "restore the metadata", c.settings...) // no other node has it
				noErrors(t, fs.RemoveAll("data"), fs.RemoveAll("other"), fs.RemoveAll("meta"))
				startNode(t, fs, c.settings...)
			})
		})
	}
}

func TestVoterRejoinsWithReplacedMetadataDisk(t *testing.T) {
	for dir, setting := range map[string]string{"data": twoDirs, "meta": ownMetadataDir} {
		t.Run(dir, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := env.NewMem()
				nodes, join := startThreeOn(t, [4]env.FS{nil, env.NewMem(), fs, env.NewMem()}, setting)
				_, err := adminOf(t, nodes[1]).CreateTopic(t.Context(), 2, 3, nil, "orders")
				noErrors(t, err, deliverTo(t, nodes[1], "orders", 0, "one"), deliverTo(t, nodes[1], "orders", 1, "one"))
				stopNode(t, nodes[2])
				noErrors(t, fs.RemoveAll(dir))
				expectStartError(t, fs, dir+"/replaced", "node.id=2", setting, join)
				noErrors(t, newDisk(fs, dir))
				n := startNode(t, fs, "node.id=2", setting, join)
				testwait.Until(t, "both replicas", func() bool {
					all := n.Partitions.Partitions()
					return len(all) == 2 && all[0].Status().End == 1 && all[1].Status().End == 1
				})
				if n.Layout.VoterID == nodes[2].Layout.VoterID || n.LostRecords != (dir == "data") {
					t.Errorf("the voter has ID %x; lost: %+v", n.Layout.VoterID, n.LostRecords)
				}
			})
		})
	}
}

// With empty metadata, the nodes would quarantine all of their records.
func TestVotersWithReplacedMetadataDisksDoNotBootstrap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disks := []env.FS{env.NewMem(), env.NewMem()}
		countStarted := func() (started int) {
			nodes := make([]*Node, len(disks))
			var starting sync.WaitGroup
			for i, fs := range disks {
				starting.Go(func() {
					nodes[i], _ = tryNode(t, fs, ownMetadataDir, fmt.Sprint("node.id=", i+1), fmt.Sprint("cluster.listener=127.0.0.1:", 9001+i),
						"controller.quorum.voters=1@127.0.0.1:9001,2@127.0.0.1:9002", "initial.broker.registration.timeout.ms=60000")
				})
			}
			starting.Wait()
			for _, n := range nodes {
				if n != nil {
					started++
					stopNode(t, n)
				}
			}
			return started
		}
		if got := countStarted(); got != 2 {
			t.Fatalf("%d new nodes have started", got)
		}
		for _, fs := range disks {
			noErrors(t, fs.RemoveAll("meta"), newDisk(fs, "meta"))
		}
		for range 2 { // the second start finds an empty Raft store
			if got := countStarted(); got != 0 {
				t.Fatalf("%d nodes have started without metadata", got)
			}
		}
	})
}

func TestMetadataMovesToMetadataLogDirAndBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		expectVersion := func(want string) {
			t.Helper()
			if meta, _ := fs.ReadFile("data/meta.properties"); !strings.HasPrefix(string(meta), want) {
				t.Errorf("want %s in\n%s", want, meta)
			}
		}
		other := spreadAndStop(t, fs)
		expectStartError(t, fs, "must not be in data/raft", twoDirs, "metadata.log.dir=data/raft/new")
		expectIntact(t, fs, "other/raft", twoDirs, "metadata.log.dir=./other/")
		expectIntact(t, fs, "meta/raft", twoDirs, ownMetadataDir)
		expectVersion("version=5")
		expectStartError(t, fs, "metadata.log.dir", twoDirs)
		swapMounts(t, fs, "data", "meta")
		expectStartError(t, fs, "swap the mounts", twoDirs, ownMetadataDir)
		swapMounts(t, fs, "data", "meta")

		mount := unmount(t, fs, "data")
		n := startNode(t, fs, twoDirs, ownMetadataDir)
		if got := values(t, leader(t, n, "orders", other[0])); len(got) != 1 {
			t.Errorf("without the first log directory, the second has %v", got)
		}
		stopNode(t, n)
		mount()
		noErrors(t, node.RecoverQuorum(n.options, nil, func(quorum.Recovery) error { return nil }))

		noErrors(t, fs.Rename("meta/raft", "data/raft"))
		expectIntact(t, fs, "data/raft", twoDirs)
		expectVersion("version=1")
	})
}

// crashingFS keeps what a power failure and a kill would leave before each change. Every directory acts as a separate file system.
type crashingFS struct {
	*env.MemFS
	crashes []*env.MemFS
}

func (f *crashingFS) crash() {
	killed := f.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 2))})
	for _, dir := range []string{"data", "meta"} { // the clone has both names of an unsynced rename
		current, _ := f.List(dir)
		cloned, _ := killed.List(dir)
		for _, name := range cloned {
			if !slices.Contains(current, name) {
				_ = killed.RemoveAll(filepath.Join(dir, name))
			}
		}
	}
	f.crashes = append(f.crashes, f.CrashClone(vfs.CrashCloneCfg{}), killed)
}

func (f *crashingFS) Rename(from, to string) error {
	if filepath.Dir(from) != filepath.Dir(to) {
		return syscall.EXDEV
	}
	f.crash()
	return f.MemFS.Rename(from, to)
}

func (f *crashingFS) SyncDir(dir string) error {
	f.crash()
	return f.MemFS.SyncDir(dir)
}

func (f *crashingFS) WriteFileAtomic(name string, data []byte) error {
	f.crash()
	return f.MemFS.WriteFileAtomic(name, data)
}

func TestMetadataMoveSurvivesCrashAtEveryStep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := &crashingFS{MemFS: env.NewMem()}
		spreadAndStop(t, fs.MemFS)
		e := bubble.Env(t)
		e.FS = fs
		set, err := datadirs.Open(datadirs.Options{Env: e, NodeID: 1, LogDirs: []string{"data", "other"}, MetadataDir: "meta", Broker: true})
		noErrors(t, err)
		noErrors(t, set.MoveMetadata(slog.New(slog.DiscardHandler)), set.Close())
		fs.crash()
		for i, crashed := range fs.crashes {
			expectIntact(t, crashed, "meta/raft", twoDirs, ownMetadataDir)
			if metadatadir.Moving(crashed, "data") || metadatadir.Moving(crashed, "meta") {
				t.Errorf("crash %d has left a copy of the metadata", i)
			}
		}
		t.Logf("%d crashes", len(fs.crashes))
	})
}

func TestImportKeepsMetadataOnKafkasMetadataDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		files, one := kafka.Files{}, []int32{1}
		for _, dir := range []string{"/a/kafka", "/b/kafka", "/meta"} {
			files.AddDirectory(dir, 1)
		}
		files.AddMetadata("/meta", append(kafka.Topic("orders", 3, one, one), kafka.Feature("metadata.version", 21), kafka.Broker(1, 1, "/a/kafka"))...)
		files.AddSegment("/b/kafka/orders-0", kafka.Batch(0, 3, -1, []byte("one")))
		e, fs := bubble.Env(t), env.NewMem()
		e.FS = fs
		settings := []string{"log.dirs=/a/kafka,/b/kafka", "metadata.log.dir=/meta"}
		cfg, _, err := config.Load(config.Sources{Set: settings})
		noErrors(t, err, files.Write(fs))
		_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{})
		noErrors(t, err)
		serve := func() {
			t.Helper()
			n := startNode(t, fs, settings...)
			if got := values(t, leader(t, n, "orders", 0)); len(got) != 1 || !strings.HasPrefix(n.raftDir(), "/meta/") {
				t.Errorf("the log has %v, and the metadata is in %s", got, n.raftDir())
			}
			stopNode(t, n)
		}
		mount := unmount(t, fs, "/b")
		stopNode(t, startNode(t, fs, settings...))
		mount()
		serve()
		if meta, _ := fs.ReadFile("/meta/meta.properties"); string(meta) != string(files["/meta/meta.properties"]) {
			t.Errorf("Kafka's file was changed to\n%s", meta)
		}

		noErrors(t, fs.Rename("/a/kafka.streambus", "/a/old"), fs.Rename("/b/kafka.streambus", "/b/old"))
		_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{})
		noErrors(t, err)
		serve()
		_, err = disk.LayoutOf(e, cfg).Finish(disk.FinishOptions{Confirm: func(*disk.Finished) error { return nil }, Progress: func(_, _ int64) {}})
		noErrors(t, err)
		serve()
	})
}
