package log

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// indexMeter counts the bytes that Pebble reads and writes.
type indexMeter struct {
	env.FS
	read, written atomic.Int64
}

func (m *indexMeter) VFS() vfs.FS { return meteredVFS{m.FS.VFS(), m} }

type meteredVFS struct {
	vfs.FS
	meter *indexMeter
}

func (v meteredVFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.wrap(v.FS.Create(name, c))
}

func (v meteredVFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return v.wrap(v.FS.Open(name, o...))
}

func (v meteredVFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return meteredVFSFile{f, v.meter}, nil
}

type meteredVFSFile struct {
	vfs.File
	meter *indexMeter
}

func (f meteredVFSFile) Write(p []byte) (int, error) {
	f.meter.written.Add(int64(len(p)))
	return f.File.Write(p)
}

func (f meteredVFSFile) ReadAt(p []byte, off int64) (int, error) {
	f.meter.read.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

// trickle is a nearly idle directory: in each cycle one log gets a record and deletes it, so a WAL file becomes dead.
type trickle struct {
	t     *testing.T
	w     *world
	index *indexMeter
	e     *Engine
}

func newTrickle(t *testing.T) *trickle {
	w := newWorld(t)
	k := &trickle{t: t, w: w, index: &indexMeter{FS: w.fault}}
	k.e = w.open(k.options)
	mustLog(t, k.e, topic(1, 0))
	return k
}

func (k *trickle) options(o *Options) {
	o.Env.FS = k.index
	o.MaintenanceInterval = 1 << 60
	o.FileBytes = 8 << 20
	o.RecycleBytes = -1
	o.FlushPolicy = FlushNever
}

func (k *trickle) restart() {
	closeEngine(k.t, k.e)
	k.e = k.w.open(k.options)
}

func (k *trickle) active() *Log {
	l, _ := k.e.Log(topic(1, 0))
	return l
}

// run runs cycles at an interval, and returns the bytes of I/O per cycle: writes of the WAL, and reads and writes of
// the index.
func (k *trickle) run(cycles int, interval time.Duration) int64 {
	k.t.Helper()
	total := func() int64 {
		synctest.Wait() // for Pebble's compactions
		return k.e.Stats().WrittenBytes + k.index.read.Load() + k.index.written.Load()
	}
	before := total()
	for range cycles {
		l := k.active()
		must(k.t, l.AdvanceStart(mustAppend(k.t, l, spec{size: 20, text: "secret"}).Last+1))
		must(k.t, k.e.sealActive())
		k.w.clock.Advance(interval)
		must(k.t, k.e.Compact())
		must(k.t, k.e.unlink.runThrottled())
		synctest.Wait()
	}
	return (total() - before) / int64(cycles)
}

// addProducers lets each of n producers write once to each log. Ids and times are random, so that the state does not compress.
func addProducers(t *testing.T, logs []*Log, n int, abort bool) {
	t.Helper()
	r := rand.New(rand.NewPCG(3, 4))
	for _, l := range logs {

		for range n {
			id := 1 + r.Int64N(1<<60)
			if abort {
				mustAppend(t, l, spec{pid: id, txn: true, time: r.Int64N(1 << 60)})
				endTxn(t, l, kafkaproto.ControlAbort, kafkaproto.ProducerID(id), 0)
				continue
			}

			_, err := l.Append(Append{Data: spec{pid: id, time: r.Int64N(1 << 60)}.batch(t)})
			must(t, err)
		}
		mustAppend(t, l, spec{})
	}
}

// dropRecords deletes all records of the logs, so that only checkpoints keep their state.
func dropRecords(t *testing.T, logs []*Log) {
	t.Helper()
	for _, l := range logs {
		must(t, l.AdvanceStart(l.Ends().Next))
	}
}

// controlState describes what a rebuild of the index must recover besides records.
func controlState(t *testing.T, e *Engine) string {
	t.Helper()
	var s strings.Builder
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		ends := l.Ends()
		aborted, err := l.Aborted(ends.Start, ends.Next)
		must(t, err)
		epoch, start := l.LatestEpoch()
		fmt.Fprintln(&s, id, ends.Start, ends.Next, l.HighWatermark(), epoch, start, l.Producers(), aborted)
	}
	return s.String()
}

func (k *trickle) checkRebuild() {
	k.t.Helper()
	flush(k.t, k.e)
	if controlState(k.t, k.w.crashed(true).open(manual)) != controlState(k.t, k.e) {
		k.t.Error("a rebuilt index has another state")
	}
}

func TestIdleStateCausesNoIO(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	// A cycle costs about 10 KB in an otherwise empty directory. Each scenario has over 300 KB of state.
	const maxPerCycle = 40 << 10
	for name, fill := range map[string]func(*testing.T, *Engine){
		"producers": func(t *testing.T, e *Engine) { addProducers(t, createLogs(t, e, 2, 10), 1000, false) },
		"producers without records": func(t *testing.T, e *Engine) {
			logs := createLogs(t, e, 2, 10)
			addProducers(t, logs, 1000, false)
			dropRecords(t, logs)
		},
		"aborted transactions": func(t *testing.T, e *Engine) { addProducers(t, createLogs(t, e, 2, 2), 3000, true) },
		"empty partitions and a deleted one": func(t *testing.T, e *Engine) {
			logs := createLogs(t, e, 2, 5000)
			for _, l := range logs {
				l.AssignEpoch(3, 0)
			}
			must(t, e.DeleteLogs(logs[0].id))
		},
		"leader epochs": func(t *testing.T, e *Engine) {
			for _, l := range createLogs(t, e, 2, 3000) {
				mustAppend(t, l, spec{leader: 7})
				l.NoteHighWatermark(1)
			}
			e.pushHighWatermarks()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testwait.Bubble(t, func(t *testing.T) {
				k := newTrickle(t)
				fill(t, k.e)
				for _, when := range []string{"at first", "after a restart"} {
					k.run(8, 12*time.Hour) // the state moves out of files with deleted records
					// The tables of the setup are compacted once, at a moment that varies.
					must(t, pebbledb.DB(rawIndex(k.e.index)).Compact(t.Context(), []byte{0}, []byte{0xff}, false))
					unlinks := k.e.Stats().Unlinks
					perRound := k.run(20, 12*time.Hour)
					t.Logf("%s: %d bytes per round", when, perRound)
					if perRound > maxPerCycle {
						t.Errorf("%s: %d bytes per round", when, perRound)
					}
					if n := k.e.Stats().Unlinks - unlinks; n != 20 || onDisk(k.w, "secret") {
						t.Errorf("%s: %d files were unlinked in 20 rounds", when, n)
					}
					k.checkRebuild()
					k.restart()
				}
			})
		})
	}
}

// If the idle producers belong to the active log, each dead file has a change of their log. Such files wait for each other.
func TestCheckpointOfAnActiveLogIsSharedByManyFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		k := newTrickle(t)
		addProducers(t, []*Log{k.active()}, 5000, false)
		k.run(1, 12*time.Hour)
		written := k.e.Stats().WrittenBytes
		perRound := k.run(100, time.Minute)
		s := k.e.Stats()
		t.Logf("%d bytes per round, %d of them in the WAL; %d files", perRound, (s.WrittenBytes-written)/100, s.WALFiles)
		if wal := (s.WrittenBytes - written) / 100; wal > 12<<10 || perRound > 60<<10 || s.WALFiles > 30 {
			t.Errorf("%d bytes per round, %d of them in the WAL; %d files", perRound, wal, s.WALFiles)
		}
		k.checkRebuild()
	})
}

// After a large checkpoint, as of a million departed producers, the next one is not due for a long time.
func TestFilesThatWaitForACheckpointTakeNoMemoryAndBecomeSpares(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const fileBytes, spares = 256 << 10, 4
		w := newWorld(t)
		e := w.open(func(o *Options) {
			o.MaintenanceInterval = 1 << 60
			o.WALIO = WALDirect
			o.FileBytes, o.RecycleBytes, o.RecentBytes = fileBytes, spares*fileBytes, 64*fileBytes
		})
		l := mustLog(t, e, topic(1, 0))
		e.unlink.nextCheckpoint = w.clock.Now().Add(time.Hour)
		killFile := func() *file {
			f := e.files.lookup(position(e.write.publishedEnd.Load()).File())
			must(t, l.AdvanceStart(mustAppend(t, l, spec{size: fileBytes * 7 / 8}).Last+1))
			must(t, e.sealActive())
			must(t, e.unlink.runThrottled())
			return f
		}
		first := killFile()
		if e.files.lookup(first.id) == nil {
			t.Fatal("the file has not waited")
		}
		if !first.direct.Evicted(first.end) {
			t.Error("the waiting file is still in the ring")
		}
		killFile()
		if got := spareFiles(t, w); got != spares/2 {
			t.Errorf("%d spares, want %d", got, spares/2)
		}
	})
}

func TestDeferredFilesAreUnlinkedAtDeadlineOrLowSpace(t *testing.T) {
	t.Parallel()
	for name, force := range map[string]func(*trickle){
		"deadline":               func(k *trickle) { k.w.clock.Advance(12 * time.Hour) },
		"deadline after restart": func(k *trickle) { k.restart(); k.w.clock.Advance(12 * time.Hour) },
		"low space":              func(k *trickle) { k.w.mem.SetUsage(1<<19, 1<<30); k.e.disk.check() },
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				k := newTrickle(t)
				closeEngine(t, k.e)
				k.e = k.w.open(func(o *Options) { k.options(o); o.ReserveBytes = 1 << 20 })
				addProducers(t, []*Log{k.active()}, 3000, false)
				k.run(1, 12*time.Hour)
				k.run(3, time.Minute)
				if !onDisk(k.w, "secret") {
					t.Fatal("no file was deferred")
				}
				force(k)
				must(t, k.e.unlink.runThrottled())
				if onDisk(k.w, "secret") {
					t.Error("deleted records are still on the disk")
				}
				k.checkRebuild()
			})
		})
	}
}

// The creation of the log stays in a file with live records. The record of its deletion, and then each roster, is in a file that dies.
func TestRebuildDoesNotReviveADeletedLog(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		k := newTrickle(t)
		deleted := mustLog(t, k.e, topic(2, 0))
		mustAppend(t, deleted, spec{})
		mustAppend(t, mustLog(t, k.e, topic(3, 0)), spec{})
		must(t, k.e.sealActive())
		must(t, k.e.DeleteLogs(deleted.id))
		for range 2 {
			k.run(3, time.Minute)
			k.checkRebuild()
			k.restart()
		}
	})
}

func TestCrashWhileIdleStateIsMovedLosesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		k := newTrickle(t)
		logs := createLogs(t, k.e, 2, 4)
		addProducers(t, logs, 200, false)
		dropRecords(t, logs)
		must(t, k.e.DeleteLogs(logs[0].id))
		must(t, k.e.sealActive())
		k.w.clock.Advance(12 * time.Hour)
		want, seals := controlState(t, k.e), k.e.Stats().Seals
		clones := cloned(k.w, func() { must(t, k.e.unlink.runThrottled()) })
		if n := k.e.Stats().Seals - seals; n != 2 || len(clones) < 10 {
			t.Fatalf("%d seals and %d crash points: the checkpoint did not get a file of its own", n, len(clones))
		}
		for i, clone := range clones {
			for _, lose := range []bool{false, true} {
				e := k.w.on(clone).crashed(lose).open(manual)
				if controlState(t, e) != want {
					t.Errorf("crash point %d, index lost: %v: the state differs", i, lose)
				}
				closeEngine(t, e)
			}
		}
	})
}
