package clustertest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

// resumeTest has the backup of a stopped node with large records, tiered transactions, and a group that is ahead of its topic.
type resumeTest struct {
	*zones
	dirs       []string
	at         time.Time
	acceptGaps bool
	planned    func(time.Time)
	downloaded atomic.Int64 // by the last restore
}

func newResumeTest(t *testing.T) *resumeTest {
	z := startAlone(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	z.createAlone("orders", "packing.enable", "false")
	z.createAlone("tiered", "remote.storage.enable", "true", "local.retention.ms", "1")
	z.check(z.admin.CommitAllOffsets(t.Context(), "ahead", kadm.Offsets{"orders": {0: {Topic: "orders", At: 1000, LeaderEpoch: -1}}}))
	plain := client(t, z.nodes[1], kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 3 {
		produce(t, plain, "tiered", "old")
		time.Sleep(5 * time.Second)
		produce(t, plain, "orders", strings.Repeat("x", 300_000))
		time.Sleep(5 * time.Second)
	}
	transactional := client(t, z.nodes[1], kgo.TransactionalID("tx"))
	for i := range 20 { // some are in doubt at the restore point
		z.check(transactional.BeginTransaction())
		produce(t, transactional, "tiered", "a")
		produce(t, transactional, "orders", "b")
		z.check(transactional.EndTransaction(t.Context(), i%3 > 0))
		time.Sleep(400 * time.Millisecond)
	}
	stopNode(t, z.nodes[1])
	return &resumeTest{zones: z, dirs: []string{"data", "second"}}
}

func onDisk(disk env.FS) env.Env {
	e := env.System()
	e.FS = disk
	return e
}

func (r *resumeTest) open(ctx context.Context) (*backup.Catalog, backup.Point) {
	store, err := objstore.Open("file://"+r.store, objstore.Options{Env: env.System()})
	r.check(err)
	r.downloaded.Store(0)
	c, err := backup.Open(ctx, store.Separate(1, func(q objstore.Request) { r.downloaded.Add(q.Bytes) }), backup.Selection{}, nil)
	r.check(err)
	p, err := c.Point(ctx, r.at)
	r.check(err)
	return c, p
}

// restore is canceled as soon as stop, which may be nil, returns true for a step of its progress.
func (r *resumeTest) restore(disk env.FS, stop func(bytes int64) bool) (backup.Restored, error) {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	c, p := r.open(ctx)
	return c.Restore(ctx, p, backup.Target{Env: onDisk(disk), NodeID: 1, Broker: true, Dirs: r.dirs, AcceptGaps: r.acceptGaps, Planned: r.planned, Progress: func(bytes int64) {
		if stop != nil && stop(bytes) {
			cancel()
		}
	}})
}

// interruptedAfter returns the disk of a restore that was canceled after a number of large records.
func (r *resumeTest) interruptedAfter(records int) *env.MemFS {
	disk := env.NewMem()
	_, err := r.restore(disk, func(bytes int64) bool {
		records -= int(bytes / 300_000)
		return records == 0
	})
	r.expectError(err, context.Canceled.Error())
	return disk
}

func (r *resumeTest) expectError(err error, text string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("got %v, want %q", err, text)
	}
}

// finish completes a restore, and describes its result and each of its logs.
func (r *resumeTest) finish(disk env.FS) map[kafkaproto.TopicPartition]string {
	found, err := r.restore(disk, nil)
	r.check(err)
	seeds, err := disk.List("data/restored.manifests")
	r.check(err)
	logs := map[kafkaproto.TopicPartition]string{{}: fmt.Sprint(found, seeds)}
	for _, path := range r.dirs {
		dir, err := log.OpenDirectory(onDisk(disk), path, 1)
		r.check(err)
		engine, err := log.Open(log.Options{Directory: dir, Env: onDisk(disk), ReserveBytes: -1})
		r.check(err)
		for _, id := range engine.Logs() {
			l, _ := engine.Log(id)
			var sum uint32
			for b, err := range l.Batches(l.Ends().Local, l.Ends().Next) {
				r.check(err)
				sum = crc32.Update(sum, crc32.IEEETable, b)
			}
			logs[id] += fmt.Sprint(path, l.Ends(), sum, len(l.Producers()), log.Carry(l).Epochs())
		}
		r.check(errors.Join(engine.Close(), dir.Close()))
	}
	return logs
}

func TestRestoreResumesAfterAnyStep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newResumeTest(t)
		steps := 0
		_, err := r.restore(env.NewMem(), func(int64) bool { steps++; return false })
		r.check(err)
		want := r.finish(env.NewMem())
		for last := 1; last <= steps; last++ {
			disks := map[string]*env.MemFS{"cancellation": env.NewMem()}
			step := 0
			_, err := r.restore(disks["cancellation"], func(int64) bool {
				step++
				if step == last {
					disks["power failure"] = disks["cancellation"].Crash(100-last%3*10, rand.New(rand.NewPCG(uint64(last), 0)))
				}
				return step == last
			})
			r.expectError(err, "resume it")
			for name, disk := range disks {
				if got := r.finish(disk); !maps.Equal(got, want) {
					t.Errorf("%s in step %d:\n got %v\nwant %v", name, last, got, want)
				}
			}
		}
	})
}

// restoreCrashes records what a power failure would leave around each change of a restore's own files, once it is armed.
type restoreCrashes struct {
	*env.MemFS
	armed   atomic.Bool
	crashes []*env.MemFS
}

func (f *restoreCrashes) crashAt(name string) {
	if f.armed.Load() && (strings.HasSuffix(name, "restore.unfinished") || strings.HasSuffix(name, "restored.metadata")) {
		f.crashes = append(f.crashes, f.Crash(0, rand.New(rand.NewPCG(0, 0))))
	}
}

func (f *restoreCrashes) WriteFileAtomic(name string, data []byte) error {
	f.crashAt(name)
	defer f.crashAt(name)
	return f.MemFS.WriteFileAtomic(name, data)
}

func (f *restoreCrashes) Remove(name string) error {
	f.crashAt(name)
	return f.MemFS.Remove(name)
}

func TestRestoreResumesInItsLastStep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newResumeTest(t)
		want, disk := r.finish(env.NewMem()), &restoreCrashes{MemFS: env.NewMem()}
		_, err := r.restore(disk, func(int64) bool { disk.armed.Store(true); return false })
		if err != nil || len(disk.crashes) < 8 {
			t.Fatalf("%d power failures: %v", len(disk.crashes), err)
		}
		for i, crashed := range disk.crashes {
			if got := r.finish(crashed); !maps.Equal(got, want) {
				t.Errorf("power failure %d:\n got %v\nwant %v", i, got, want)
			}
		}
	})
}

func TestInterruptedRestoreCanOnlyBeResumed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newResumeTest(t)
		found, err := r.restore(env.NewMem(), nil)
		r.check(err)
		whole := r.downloaded.Load()
		disk := r.interruptedAfter(3)
		_, err = tryNode(t, disk, append(r.settings, "log.dirs=data,second")...)
		r.expectError(err, "has an unfinished restore: resume it")
		catalog, point := r.open(t.Context())
		_, err = catalog.RestoreMetadata(point, backup.Target{Env: onDisk(disk), NodeID: 1, Dirs: r.dirs}, false)
		r.expectError(err, "without --metadata")
		r.at = found.At.Add(-time.Second)
		r.planned = func(at time.Time) { t.Errorf("%v is recommended for the other nodes", at) }
		_, err = r.restore(disk, nil)
		r.expectError(err, "cannot continue")
		r.planned = nil
		r.at = found.At
		for text, dirs := range map[string][]string{"another position": {"second", "data"}, "cannot continue": {"data"}, "not empty": {"data", "third"}} {
			r.dirs = dirs
			_, err = r.restore(disk, nil)
			r.expectError(err, text)
		}
		r.dirs = []string{"data", "second"}
		r.finish(disk)
		if saved := whole - r.downloaded.Load(); saved < 600_000 {
			t.Errorf("resuming has saved %d of %d bytes", saved, whole)
		}
		_, err = r.restore(disk, nil)
		r.expectError(err, "needs empty directories")
		startNode(t, disk, append(r.settings, "log.dirs=data,second")...)
	})
}

func TestResumedRestoreReportsTheGapsOfItsFirstRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newResumeTest(t)
		for _, name := range r.stored("backup/data/*") {
			if data, _ := os.ReadFile(name); len(data) > 300_000 {
				data[200_000] ^= 1
				r.check(os.WriteFile(name, data, 0o600))
				break
			}
		}
		r.acceptGaps = true
		want, disk := r.finish(env.NewMem()), r.interruptedAfter(3)
		r.acceptGaps = false
		_, err := r.restore(disk, nil)
		r.expectError(err, backup.ErrGaps.Error())
		r.acceptGaps = true
		if got := r.finish(disk); !maps.Equal(got, want) {
			t.Errorf("got %v\nwant %v", got, want)
		}
	})
}

func TestRestoreLeavesAloneWhatAnotherHasFinishedMeanwhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newResumeTest(t)
		for text, disk := range map[string]env.FS{"exists": env.NewMem(), "not empty": r.interruptedAfter(1)} {
			r.planned = func(time.Time) {
				r.planned = nil
				r.finish(disk)
			}
			_, err := r.restore(disk, nil)
			r.expectError(err, text)
			if image, err := backup.ReadImage(disk, "data"); image == nil {
				t.Errorf("%s: the other restore is gone: %v", text, err)
			}
		}
	})
}
