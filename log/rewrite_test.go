package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// rewriting sets thresholds at which little data triggers a rewrite.
func rewriting(o *Options) {
	o.FileBytes, o.CompactRunBytes, o.CompactDeadBytes, o.SortedFileBytes = 16<<10, 3<<10, 1<<10, 24<<10
}

// scattered spreads six logs over many files, truncates one, advances the start offset of another and deletes a third.
func scattered(t *testing.T, w *world, e *Engine) map[tp][]modelBatch {
	t.Helper()
	for i := range 60 {
		for n := 1; n <= 6; n++ {
			l := mustLog(t, e, topic(n, 0))
			mustAppend(t, l, spec{n: 1 + i%3, size: 100 + 10*n, text: fmt.Sprintf("%d of %d", i, n), pid: int64(n), seq: -1, leader: kafkaproto.LeaderEpoch(i / 20)})
			if n == 2 && i == 40 {
				if err := l.Truncate(l.Ends().Next - 11); err != nil {
					t.Fatal(err)
				}
			}
			if n == 3 && i == 45 {
				if err := l.AdvanceStart(31); err != nil {
					t.Fatal(err)
				}
			}
			if n == 4 && i == 30 {
				if err := e.DeleteLogs(l.id); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	flush(t, e)
	if err := e.sealActive(); err != nil {
		t.Fatal(err)
	}
	return contents(t, e)
}

func contents(t *testing.T, e *Engine) map[tp][]modelBatch {
	t.Helper()
	out := map[tp][]modelBatch{}
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		for _, b := range readAll(t, l, l.Ends().Start, 1<<20) {
			out[id] = append(out[id], modelBatchOf(b))
		}
	}
	return out
}

func mustEqual(t *testing.T, what string, got, want map[tp][]modelBatch) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: %d logs, want %d", what, len(got), len(want))
	}
	for id := range want {
		if !slices.Equal(got[id], want[id]) {
			t.Fatalf("%s: log %s has\n%v, want\n%v", what, id, got[id], want[id])
		}
	}
}

func mustRewrite(t *testing.T, e *Engine) {
	t.Helper()
	if err := e.Compact(); err != nil {
		t.Fatal(err)
	}
	if err := e.unlink.run(); err != nil {
		t.Fatal(err)
	}
}

func runsOf(t *testing.T, e *Engine, id tp) (n int) {
	t.Helper()
	err := e.index.Runs(id, 0, 1<<62, func(*stored.Run) (bool, error) { n++; return true, nil })
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestSortingMakesLogsContiguous(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e, d, err := w.tryOpen(func(o *Options) {
			rewriting(o)
			o.CompactRunBytes = 4 << 10  // two files have less of a log, three more
			o.CompactDeadBytes = 1 << 20 // no reclamation, whose steps are smaller
		})
		if err != nil {
			t.Fatal(err)
		}
		scattered(t, w, e)
		for i := range 60 { // enough that the unsorted remainder is a small share
			for n := 1; n <= 6; n++ {
				mustAppend(t, mustLog(t, e, topic(n, 0)), spec{n: 1 + i%3, size: 100 + 10*n, text: fmt.Sprintf("%d more of %d", i, n)})
			}
		}
		flush(t, e)
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		want := contents(t, e)
		before := runsOf(t, e, topic(1, 0))
		files := e.Stats().WALFiles
		mustRewrite(t, e)
		s := e.Stats()
		if after := runsOf(t, e, topic(1, 0)); after*2 > before || s.SortedFiles == 0 || s.WALFiles >= files || s.Compacted == 0 || s.Sorts == 0 {
			t.Errorf("runs of a log: %d, before %d; files %d, before %d; %+v", after, before, s.WALFiles, files, s)
		}
		mustEqual(t, "compacted", contents(t, e), want)
		if err := e.Compact(); err != nil || e.Stats().Compacted != s.Compacted {
			t.Errorf("there was more to do: %d, then %d: %v", s.Compacted, e.Stats().Compacted, err)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		if report, err := Verify(w.mem, testDir); err != nil || len(report.Problems) > 0 {
			t.Fatalf("verify: %v %v", err, report.Problems)
		}
		mustEqual(t, "opened again", contents(t, w.open(rewriting)), want)
		mustEqual(t, "with a rebuilt index", contents(t, w.crashed(true).open(rewriting)), want)
	})
}

// The live records are copied out of mostly dead files.
func TestReclamationFreesDeadSpace(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		want := scattered(t, w, e)
		mustRewrite(t, e)
		for n := 3; n <= 6; n++ {
			if err := e.DeleteLogs(topic(n, 0)); err != nil {
				t.Fatal(err)
			}
			delete(want, topic(n, 0))
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		mustRewrite(t, e)
		if err := e.sealActive(); err != nil { // the older files then hold nothing but checkpoints
			t.Fatal(err)
		}
		mustRewrite(t, e)
		total := int64(0)
		for _, f := range e.seal.sealedFiles(true) {
			total += f.End
		}
		if live := e.Stats().LiveBytes; total > 3*live {
			t.Errorf("%d bytes in files for %d live ones", total, live)
		}
		mustEqual(t, "compacted twice", contents(t, e), want)
	})
}

// cloned returns copies of the disk as a crash would leave it at each write or sync of f.
func cloned(w *world, f func()) []*env.MemFS {
	var mu sync.Mutex
	var clones []*env.MemFS // not a named result, which the caller would read without the lock
	rng := rand.New(rand.NewPCG(1, 2))
	clone := func(string) error {
		mu.Lock()
		defer mu.Unlock()
		clones = append(clones, w.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng}))
		return nil
	}
	w.fault.Set(env.FaultHooks{
		SyncData: clone, SyncDir: clone, Create: clone, VFSSync: clone,
		WriteVAt: func(_ string, _ int64, n int) (int, error) { return n, clone("") },
	})
	f()
	w.fault.Set(env.FaultHooks{})
	mu.Lock() // an earlier call of the hook may still be running
	defer mu.Unlock()
	return slices.Clone(clones)
}

func TestACrashAnywhereInACompactionLosesNothing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		want := scattered(t, w, e)
		clones := cloned(w, func() { mustRewrite(t, e) })
		if len(clones) < 30 {
			t.Fatalf("only %d places", len(clones))
		}
		for i, c := range clones {
			if testing.Short() && i%10 != 0 {
				continue
			}
			w := w.on(c)
			e, d, err := w.tryOpen(rewriting)
			if err != nil {
				t.Fatalf("place %d of %d: %v", i, len(clones), err)
			}
			mustEqual(t, fmt.Sprintf("place %d of %d", i, len(clones)), contents(t, e), want)
			if i%3 == 0 {
				mustRewrite(t, e)
				mustEqual(t, fmt.Sprintf("place %d of %d, compacted", i, len(clones)), contents(t, e), want)
			}
			if err := e.Close(); err != nil {
				t.Fatal(err)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			if report, err := Verify(c, testDir); err != nil || len(report.Problems) > 0 {
				t.Fatalf("place %d: verify: %v %v", i, err, report.Problems)
			}
			if err := c.RemoveAll(filepath.Join(testDir, index.DirName)); err != nil {
				t.Fatal(err)
			}
			mustEqual(t, fmt.Sprintf("place %d of %d, with a rebuilt index", i, len(clones)), contents(t, w.open(rewriting)), want)
		}
	})
}

// Readers continue while their records are copied, and the bytes of their spans do not change.
func TestReadsContinueDuringCompaction(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		want := scattered(t, w, e)
		lent := map[tp]*Read{}
		for id := range want {
			l, _ := e.Log(id)
			r, err := l.Read(ReadRequest{From: l.Ends().Start, UpTo: 1 << 60, MaxBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			lent[id] = r
		}
		var over atomic.Bool
		var readers sync.WaitGroup
		for id := range want {
			readers.Add(1)
			go func() {
				defer readers.Done()
				l, _ := e.Log(id)
				for !over.Load() {
					got := readAll(t, l, l.Ends().Start, 700)
					if len(got) != len(want[id]) {
						t.Errorf("log %s: %d batches, want %d", id, len(got), len(want[id]))
						return
					}
					last := want[id][len(want[id])-1]
					if f, ok, err := l.FindTimestamp(kafkaproto.Timestamp(last.time), 1<<60); err != nil || !ok || int64(f.Timestamp) != last.time {
						t.Errorf("log %s: %+v %v %v", id, f, ok, err)
						return
					}
				}
			}()
		}
		for range 3 {
			mustRewrite(t, e)
			mustAppend(t, mustLog(t, e, topic(9, 0)), spec{size: 5000})
		}
		over.Store(true)
		readers.Wait()
		for id, r := range lent {
			if got := batchesOf(t, r); len(got) != len(want[id]) {
				t.Errorf("log %s: %d batches were lent, want %d", id, len(got), len(want[id]))
			}
			r.Release()
		}
	})
}

// A corrupt record must not get a new checksum, so its run is not copied.
func TestCompactionDoesNotCopyCorruptRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var reported []*CorruptionError
		w := newWorld(t)
		e := w.open(func(o *Options) {
			rewriting(o)
			o.Events.Corruption = func(c *CorruptionError) { reported = append(reported, c) }
		})
		want := scattered(t, w, e)
		flip(t, w.mem, "12 of 5", 3)
		if err := e.Compact(); err == nil || len(reported) != 1 || reported[0].Log != topic(5, 0) {
			t.Fatalf("%v, reported %v", err, reported)
		}
		runs := runsOf(t, e, topic(5, 0))
		mustRewrite(t, e)
		if now := runsOf(t, e, topic(5, 0)); now >= runs || e.Stats().SortedFiles == 0 {
			t.Errorf("the corrupt log's runs are %d now, were %d; %+v", now, runs, e.Stats())
		}
		if err := e.lookup(topic(5, 0)).CheckAt(0, 1<<20); !errors.Is(err, ErrCorrupt) {
			t.Errorf("the corruption is no longer detected: %v", err)
		}
		delete(want, topic(5, 0))
		for id := range want {
			l, _ := e.Log(id)
			if got := readAll(t, l, l.Ends().Start, 1<<20); len(got) != len(want[id]) {
				t.Errorf("log %s: %d batches, want %d", id, len(got), len(want[id]))
			}
		}
	})
}

// A full disk only stops compaction. Any other write or sync error fails the directory.
func TestSortedFileWriteErrors(t *testing.T) {
	for name, c := range map[string]struct {
		hooks  env.FaultHooks
		failed bool
	}{
		"full": {env.FaultHooks{WriteVAt: onSorted(func(n int) (int, error) { return 0, syscall.ENOSPC })}, false},
		"EIO":  {env.FaultHooks{WriteVAt: onSorted(func(n int) (int, error) { return n / 2, syscall.EIO })}, true},
		"sync": {env.FaultHooks{SyncData: func(name string) error {
			if filepath.Ext(name) == format.FileSorted.Suffix() {
				return syscall.EIO
			}
			return nil
		}}, true},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(rewriting)
			want := scattered(t, w, e)
			w.fault.Set(c.hooks)
			if err := e.Compact(); err == nil || errors.Is(e.Failed(), ErrFailed) != c.failed {
				t.Fatalf("%v, the directory: %v", err, e.Failed())
			}
			w.fault.Set(env.FaultHooks{})
			if !c.failed {
				mustEqual(t, "full", contents(t, e), want)
				mustRewrite(t, e)
				mustEqual(t, "free space", contents(t, e), want)
			}
			mustEqual(t, "after a crash", contents(t, w.crashed(false).open(rewriting)), want)
		})
	}
}

func onSorted(f func(n int) (int, error)) func(string, int64, int) (int, error) {
	return func(name string, _ int64, n int) (int, error) {
		if filepath.Ext(name) == format.FileSorted.Suffix() {
			return f(n)
		}
		return n, nil
	}
}

// An index rebuild reads the sorted files without a trailer, and must not silently skip corruption in them. In the others, reads find it.
func TestRebuildDetectsCorruptSortedFile(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		want := scattered(t, w, e)
		mustRewrite(t, e)
		for _, text := range []string{"12 of 1", "12 of 6"} { // the first run of a file, and the last
			id := topic(int(text[len(text)-1]-'0'), 0)
			c := w.crashed(true)
			flipIn(t, c.mem, format.FileSorted.Suffix(), text, 3)
			l, _ := c.open(rewriting).Log(id)
			if err := l.CheckAt(0, 1<<20); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, with a trailer: %v", text, err)
			}
			c = w.crashed(true)
			removeTrailers(t, c, e)
			flipIn(t, c.mem, format.FileSorted.Suffix(), text, 3)
			if _, _, err := c.tryOpen(rewriting); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), ".sorted") {
				t.Fatalf("%s: %v", text, err)
			}
			accepting := func(o *Options) {
				rewriting(o)
				o.AcceptCorruption = true
			}
			again := c.open(accepting)
			for other := range want {
				l, _ := again.Log(other)
				hole, corrupt := l.FirstHole()
				if corrupt != (other == id) {
					t.Errorf("%s: log %s has a hole: %v at %d", text, other, corrupt, hole)
				}
				if !corrupt {
					if got := readAll(t, l, l.Ends().Start, 1<<20); len(got) != len(want[other]) {
						t.Errorf("%s: log %s: %d batches, want %d", text, other, len(got), len(want[other]))
					}
					continue
				}
				if _, err := l.Read(ReadRequest{From: hole, UpTo: 1 << 60, MaxBytes: 1 << 20, MinOneBatch: true}); !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s: read at the hole: %v", text, err)
				}
				last := want[other][len(want[other])-1]
				if r, err := l.Read(ReadRequest{From: last.base, UpTo: 1 << 60, MaxBytes: 1 << 20, MinOneBatch: true}); err != nil || r.Bytes == 0 {
					t.Errorf("%s: read after the hole: %v", text, err)
				} else {
					r.Release()
				}
			}
		}
	})
}

// The last part of the reserve is for the index and the metadata. No job copies into it.
func TestCompactionLeavesTheReserve(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) {
			rewriting(o)
			o.ReserveBytes = 1 << 20
		})
		want := scattered(t, w, e)
		w.mem.SetUsage(1<<17, 1<<30)
		e.disk.check()
		if err := e.Compact(); !errors.Is(err, ErrFull) || e.Stats().SortedFiles > 0 {
			t.Fatalf("%v, %+v", err, e.Stats())
		}
		w.mem.SetUsage(1<<29, 1<<30)
		e.disk.check()
		mustRewrite(t, e)
		mustEqual(t, "free space", contents(t, e), want)
	})
}

// A WAL file may be started between the unlink record of sorted files and their removal. It must not list them: once
// the file with that record is sealed and the index has dropped them, recovery would report them as missing.
func TestNewWALFileOmitsSortedFilesBeingUnlinked(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		scattered(t, w, e)
		mustRewrite(t, e)
		for _, id := range e.Logs() {
			l, _ := e.Log(id)
			if err := l.AdvanceStart(l.Ends().Next - 1); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		gone := e.seal.dead()
		if !slices.ContainsFunc(gone, func(id uint32) bool { return e.seal.catalog.Infos[id].Kind == format.FileSorted }) {
			t.Fatalf("no sorted file is dead among %v", gone)
		}
		if err := checkpointDead(e, gone); err != nil {
			t.Fatal(err)
		}
		record := position(e.write.publishedEnd.Load()).File()
		held, release := make(chan struct{}), make(chan struct{})
		go func() {
			_ = e.seal.runJob(func() error { close(held); <-release; return nil })
		}()
		<-held
		e.write.rotateNow.Store(true)
		if err := e.waitWritten(item{noSync: true}); err != nil {
			t.Fatal(err)
		}
		for _, id := range gone {
			if err := e.files.unlink(id); err != nil {
				t.Fatal(err)
			}
			e.seal.noteUnlinked(id)
		}
		close(release)
		if err := e.seal.wait(record); err != nil {
			t.Fatal(err)
		}
		want := contents(t, e)
		for _, lose := range []bool{false, true} {
			mustEqual(t, fmt.Sprintf("index lost: %v", lose), contents(t, w.crashed(lose).open(rewriting)), want)
		}
	})
}

func TestJobsKeepOnlyConfiguredRateLimits(t *testing.T) {
	for name, c := range map[string]struct {
		kind                catalog.JobKind
		copyRate, cleanRate int64
		behind              bool
		want                time.Duration
	}{
		"sorting has no limit by default":    {kind: catalog.JobSort, cleanRate: 1e6},
		"a configured limit":                 {kind: catalog.JobSort, copyRate: 1e6, want: 3 * time.Second},
		"a backlog lifts it":                 {kind: catalog.JobSort, copyRate: 1e6, behind: true},
		"the cleaner has no limit either":    {kind: catalog.JobClean, copyRate: 1e6},
		"its configured limit always counts": {kind: catalog.JobClean, cleanRate: 1e6, behind: true, want: 3 * time.Second},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			e := newWorld(t).open(func(o *Options) {
				manual(o)
				o.Env.Clock = env.System().Clock
				o.CompactBytesPerSecond = c.copyRate
			})
			e.SetCleaning(0, 0, c.cleanRate)
			e.background.deadlineNear.Store(c.behind)
			j, began := newJob(e, c.kind, true), time.Now()
			for range 2 {
				must(t, j.pace(1.5e6))
			}
			if took := time.Since(began); took != c.want {
				t.Errorf("3 MB took %v, want %v", took, c.want)
			}
		})
	}
}

// checkpointDead writes the checkpoints for dead files, with a roster if one of them has a deletion, and leaves the files in place.
func checkpointDead(e *Engine, ids []uint32) error {
	files := e.unlink.describe(ids)
	return e.unlink.checkpoint(files, slices.ContainsFunc(files, func(f deadFile) bool { return f.deletions }))
}
