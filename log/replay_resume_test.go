package log

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// removeTrailers leaves the sorted files of an engine as release 0.7.0 writes them.
func removeTrailers(t *testing.T, w *world, e *Engine) {
	for _, f := range e.seal.sealedFiles(false) {
		path := e.filePath(f.Kind, f.ID)
		if data, err := w.mem.ReadFile(path); err == nil && f.Kind == format.FileSorted {
			must(t, w.mem.WriteFileAtomic(path, data[:f.End]))
		}
	}
}

// rebuiltIndex returns the keys of a rebuilt index that describe the logs, and checks the live bytes of the files.
func rebuiltIndex(t *testing.T, e *Engine) map[string][]byte {
	must(t, e.waitWritten(item{noSync: true}))
	must(t, e.sealActive())
	keys := (&simulation{t: t, e: e}).dump()
	maps.DeleteFunc(keys, func(k string, _ []byte) bool { return k[0] == indexkey.Rebuild }) // a crash at the very end leaves them
	return keys
}

func TestTrailerEqualsFrames(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, _ := randomDirectory(t, 1)
		e := w.open(manual)
		files := 0
		for _, info := range e.seal.sealedFiles(false) {
			if info.Kind != format.FileSorted || e.seal.catalog.Unlinked[info.ID] {
				continue
			}
			files++
			listed, path := format.FileEnd{ID: info.ID, End: uint32(info.End)}, e.filePath(info.Kind, info.ID)
			want, err := loadSorted(e, listed, nil, func(c *CorruptionError) { t.Error(c) })
			must(t, err)
			for _, hasTrailer := range []bool{true, false} {
				got, err := loadSorted(e, listed, nil, nil)
				must(t, err)
				if got.hasTrailer != hasTrailer || fmt.Sprint(got.entries, got.erased) != fmt.Sprint(want.entries, want.erased) {
					t.Errorf("%s:\n got %+v\nwant %+v", path, got, want)
				}
				flipBit(w, path, 8*(info.End+format.FrameHeaderLen+format.ControlHeaderLen))
			}
		}
		if files == 0 {
			t.Error("no sorted file")
		}
	})
}

// Each attempt ends a little later than the last: by a signal, or by a disk that fails and a crash.
func TestInterruptedRebuildResumes(t *testing.T) {
	// The files of a seed depend on the scheduling of goroutines, and a directory with few files has few stages. So only the mean is checked.
	var mu sync.Mutex
	seeds, stages := map[bool]int{}, map[bool]int{}
	t.Cleanup(func() {
		for crash, n := range seeds {
			if stages[crash] < 3*n {
				t.Errorf("crash=%v: the attempts of %d seeds have reached only %d stages", crash, n, stages[crash])
			}
		}
	})
	for i := range uint64(max(scaled(*flagSeeds), 3)) {
		seed := *flagSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			testwait.Bubble(t, func(t *testing.T) {
				original, want := randomDirectory(t, seed)
				wantIndex := rebuiltIndex(t, original.crashed(true).open(manual))
				rng := rand.New(rand.NewPCG(seed, 3))
				for _, crash := range []bool{false, true} {
					w := original.crashed(true)
					var e *Engine
					progress := map[string]bool{}
					for limit := int64(1); e == nil; limit += 1 + rng.Int64N(3) {
						if crash {
							w, e = openUntilCrash(w, 8*limit, rng)
						} else {
							e = openUntilSignal(t, w, limit)
						}
						if e == nil {
							progress[rebuildProgressOf(t, w)] = true
						}
					}
					if got := rebuiltIndex(t, e); !reflect.DeepEqual(got, wantIndex) {
						t.Errorf("crash=%v: the index differs from that of one attempt:\n got %x\nwant %x", crash, got, wantIndex)
					}
					wantLogs(t, "resumed", e, want)
					mu.Lock()
					seeds[crash]++
					stages[crash] += len(progress)
					mu.Unlock()
					closeEngine(t, e)
					inOrder(t, "resumed", w)
				}
			})
		})
	}
}

func rebuildProgressOf(t *testing.T, w *world) string {
	x, err := index.Inspect(w.mem, testDir)
	if err != nil {
		return ""
	}
	state, _ := x.EngineState()
	var group groupID
	group.sourceWAL, group.file, _ = x.RebuildProgress()
	must(t, x.Close())
	return fmt.Sprint(state.Sealed, group)
}

// openUntilSignal returns nil if the start takes more than the given number of checks for a signal.
func openUntilSignal(t *testing.T, w *world, checks int64) *Engine {
	check := func() error {
		checks--
		if checks < 0 {
			return context.Canceled
		}
		return nil
	}
	e, _, err := w.tryOpenContext(checkedContext{t.Context(), check}, manual)
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	return e
}

// openUntilCrash fails all file operations after the given number. It then returns the machine after a crash, and no engine.
func openUntilCrash(w *world, operations int64, rng *rand.Rand) (*world, *Engine) {
	var left atomic.Int64
	left.Store(operations)
	e, _, err := w.tryOpen(func(o *Options) {
		manual(o)
		o.Env.FS = ioErrorFS{o.Env.FS, func(string, string) error {
			if left.Add(-1) < 0 {
				return syscall.EIO
			}
			return nil
		}}
	})
	if err == nil && left.Swap(1<<60) >= 0 {
		return w, e
	}
	if err != nil && left.Load() >= 0 {
		w.t.Fatal(err)
	}
	crashed := w.on(w.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survives(rng), RNG: rng}))
	if err == nil {
		_ = e.Close()
	}
	return crashed, nil
}

// readCounter counts the bytes that are read from data files.
type readCounter struct {
	env.FS
	mu    sync.Mutex
	bytes map[string]int // by suffix
}

type countedReads struct {
	env.File
	c *readCounter
}

func (c *readCounter) Open(name string) (env.File, error) {
	f, err := c.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return countedReads{f, c}, nil
}

func (f countedReads) ReadAt(p []byte, off int64) (int, error) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	f.c.bytes[filepath.Ext(f.Name())] += len(p)
	return f.File.ReadAt(p, off)
}

func TestRebuildReadsLittleOfSortedFilesAndRepeatsLittle(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const walFiles = 40
		options := func(o *Options) {
			o.MaintenanceInterval = 1 << 60
			o.FileBytes = 1 << 20
		}
		original := newWorld(t)
		e := original.open(options)
		for i := range 1000 {
			mustAppend(t, mustLog(t, e, topic(1, int32(i%10))), spec{size: 6000})
		}
		must(t, errors.Join(e.sealActive(), e.Compact(), e.unlink.run()))
		for range walFiles {
			mustAppend(t, mustLog(t, e, topic(2, 0)), spec{size: 400 << 10})
			must(t, e.sealActive())
		}
		want, err := describeLogs(e)
		must(t, err)
		closeEngine(t, e)

		// attempt opens the directory, and is interrupted when it has read that many bytes of WAL files.
		attempt := func(w *world, limit int) (*Engine, map[string]int) {
			c := &readCounter{FS: w.fault, bytes: map[string]int{}}
			check := func() error {
				c.mu.Lock()
				defer c.mu.Unlock()
				if c.bytes[".wal"] > limit {
					return context.Canceled
				}
				return nil
			}
			e, _, _ := w.tryOpenContext(checkedContext{t.Context(), check}, func(o *Options) { options(o); o.Env.FS = c })
			return e, c.bytes
		}
		e, whole := attempt(original.crashed(true), 1<<30)
		closeEngine(t, e)
		if n := whole[".sorted"]; n == 0 || n > 1000*6000/10 {
			t.Errorf("%d bytes of sorted files were read", n)
		}
		w := original.crashed(true)
		e = nil
		for attempts := 0; e == nil; attempts++ {
			if attempts == 8 {
				t.Fatal("the rebuild makes no progress")
			}
			e, _ = attempt(w, whole[".wal"]*2/5) // less than the survey needs
		}
		wantLogs(t, "resumed", e, want)
		closeEngine(t, e)
		if names, _ := w.mem.List(testDir); strings.Contains(fmt.Sprint(names), rebuildMarker) {
			t.Error("the rebuild is incomplete")
		}
	})
}

// rebuildWithout starts a rebuild while a file is missing, and then restores that file.
func rebuildWithout(t *testing.T, original *world, path string) *Engine {
	w := original.crashed(true)
	data := mustRead(w, path)
	must(t, w.mem.Remove(path))
	e, _, err := w.tryOpen(manual)
	if err == nil {
		closeEngine(t, e)
		t.Fatalf("the rebuild succeeds without %s", path)
	}
	must(t, w.mem.WriteFileAtomic(path, data))
	return w.open(manual)
}

// The first attempt cannot read beyond the missing file, and so applies the log start offset of an earlier incarnation.
func TestRebuildStartsOverAfterWALFileIsRestored(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		id, large := topic(1, 0), mustLog(t, e, topic(2, 0))
		mustAppend(t, mustLog(t, e, id), spec{n: 5})
		must(t, mustLog(t, e, id).AdvanceStart(5))
		for range 2 {
			mustAppend(t, large, spec{size: 12 << 10}) // sorting leaves it in place
			must(t, e.sealActive())
		}
		must(t, e.DeleteLogs(id))
		for range 20 {
			mustAppend(t, mustLog(t, e, id), spec{size: 300})
			mustAppend(t, mustLog(t, e, topic(3, 0)), spec{size: 300})
			must(t, e.sealActive())
		}
		must(t, errors.Join(e.Compact(), e.unlink.run()))
		want, err := describeLogs(e)
		must(t, err)
		closeEngine(t, e)
		wantLogs(t, "restored", rebuildWithout(t, w, e.filePath(format.FileWAL, 2)), want)
	})
}

// The first attempt inserts an erased frame, and truncates the log within it. It is interrupted at each point in turn.
func TestRebuildStartsOverAfterErasureListIsRestored(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t).erasing(16)
		e := w.open(manual)
		removed, kept := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		for range 10 {
			mustAppend(t, removed, spec{size: 300})
			mustAppend(t, kept, spec{size: 1000})
			must(t, e.sealActive())
		}
		must(t, errors.Join(e.Compact(), e.unlink.run(), removed.Truncate(5)))
		mustAppend(t, kept, spec{size: 12 << 10}) // keeps the file with the truncation
		must(t, errors.Join(e.sealActive(), removed.AdvanceStart(5), e.sealActive(), e.Compact()))
		want, err := describeLogs(e)
		must(t, err)
		closeEngine(t, e)
		lists := slices.DeleteFunc(erasureLists(w), func(path string) bool { return !strings.Contains(path, ".sorted") })
		if len(lists) != 1 {
			t.Fatalf("erasure lists: %v", lists)
		}
		startedOver := false
		noteReason := func(o *Options) {
			manual(o)
			o.Events.IndexRebuilt = func(reason error) {
				startedOver = startedOver || strings.Contains(reason.Error(), errFilesChanged.Error())
			}
		}
		for checks := int64(0); ; checks++ {
			attempt := w.crashed(true)
			must(t, attempt.mem.Remove(lists[0]))
			e = openUntilSignal(t, attempt, checks)
			if e != nil {
				break
			}
			must(t, attempt.mem.WriteFileAtomic(lists[0], mustRead(w, lists[0])))
			wantLogs(t, "restored", attempt.open(noteReason), want)
		}
		defer closeEngine(t, e)
		wantLogs(t, "without the list", e, want)
		if !startedOver {
			t.Error("no rebuild has noticed the restored list")
		}
	})
}

func TestRebuildKeepsTheRecordOfCorruption(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		original, _ := randomDirectory(t, 0)
		w := original.crashed(true)
		e := w.open(manual)
		r := &replay{e: e, rebuild: true, loss: newAcceptedLoss(e)}
		must(t, r.markIncomplete())
		e.scheduleRebuild(indexkey.ErrMalformed) // as a compaction does
		must(t, errors.Join(r.markIncomplete(), r.unmarkIncomplete()))
		if !w.crashed(false).open(manual).Recovery().Rebuilt {
			t.Error("the next start keeps the corrupt index")
		}
	})
}
