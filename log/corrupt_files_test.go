package log

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// sortedDirectory returns a stopped engine and its only sorted file, which has all 20 records of two logs in one frame each.
func sortedDirectory(t *testing.T) (*world, *Engine, catalog.File) {
	w := newWorld(t)
	e := w.open(manual)
	fillForSorting(t, e, "", 1)
	mustRewrite(t, e)
	files := liveSortedFiles(e)
	if len(files) != 1 {
		t.Fatalf("%d sorted files", len(files))
	}
	closeEngine(t, e)
	return w, e, files[0]
}

func liveSortedFiles(e *Engine) []catalog.File {
	return slices.DeleteFunc(e.seal.sealedFiles(false), func(f catalog.File) bool { return f.Kind != format.FileSorted || f.Live == 0 })
}

// servedBatches returns the batches that can be read, and the offsets of the holes.
func servedBatches(t *testing.T, e *Engine) (served map[tp][]modelBatch, holes []stored.Extent) {
	served = map[tp][]modelBatch{}
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		from := l.Ends().Local
		read := func(upTo offset) {
			for b, err := range l.Batches(from, upTo) {
				must(t, err)
				served[id] = append(served[id], modelBatchOf(b))
			}
		}
		for _, h := range l.Holes() {
			if from < h.First {
				read(h.First)
			}
			from = h.Last + 1
			holes = append(holes, stored.Extent{Log: id, First: h.First, Last: h.Last})
		}
		read(l.Ends().Written)
	}
	return served, holes
}

// framesOf returns the data frames of a file.
func framesOf(t *testing.T, w *world, e *Engine, f catalog.File) (frames []format.FrameHeader) {
	s, err := datafile.Open(w.mem.Open, e.filePath(f.Kind, f.ID), e.files.directory)
	must(t, err)
	defer s.Close()
	must(t, s.EachIntact(format.FileHeaderLen, f.End, func(h *format.FrameHeader, _ []byte) error {
		if h.Kind == format.FrameData {
			frames = append(frames, *h)
		}
		return nil
	}))
	return frames
}

// withoutFrames returns the batches, except those that an engine has in some frames.
func withoutFrames(t *testing.T, e *Engine, all map[tp][]modelBatch, frames ...format.FrameHeader) map[tp][]modelBatch {
	rest := map[tp][]modelBatch{}
	for id, batches := range all {
		l, _ := e.Log(id)
		for _, b := range batches {
			x, _, err := findLogEntry(b.base, l)
			must(t, err)
			at := format.At(x.File, int64(x.Pos)-format.FrameHeaderLen)
			if !slices.ContainsFunc(frames, func(h format.FrameHeader) bool { return h.At == at }) {
				rest[id] = append(rest[id], b)
			}
		}
	}
	return rest
}

// sortedCorruption is a change of a sorted file.
type sortedCorruption struct {
	name   string
	bytes  []int64 // that get a flipped bit
	cut    int64   // the new size, or 0
	lost   []format.FrameHeader
	accept bool // a rebuild needs AcceptCorruption
}

func sortedCorruptions(f catalog.File, frames []format.FrameHeader) []sortedCorruption {
	const (
		table     = format.FileHeaderLen + format.FrameHeaderLen + 30
		sequence  = 20
		timestamp = format.FrameHeaderLen + 30
	)
	trailer := f.End + format.FrameHeaderLen + format.ControlHeaderLen
	middle, last := frames[len(frames)/2], frames[len(frames)-1]
	return []sortedCorruption{
		{name: "header", bytes: []int64{20}},
		{name: "header of the table", bytes: []int64{format.FileHeaderLen + sequence}},
		{name: "table", bytes: []int64{table}},
		{name: "trailer", bytes: []int64{trailer}},
		{name: "frame header", bytes: []int64{middle.At.Offset() + sequence}},
		{name: "table and trailer", bytes: []int64{table, trailer}, accept: true},
		{name: "table without a trailer", bytes: []int64{3, table}, cut: f.End, accept: true},
		{name: "batch and trailer", bytes: []int64{middle.At.Offset() + timestamp, trailer}, lost: []format.FrameHeader{middle}, accept: true},
		{name: "batch, table and trailer", bytes: []int64{middle.At.Offset() + timestamp, table, trailer}, lost: []format.FrameHeader{middle}, accept: true},
		{name: "batch", bytes: []int64{middle.At.Offset() + timestamp}, lost: []format.FrameHeader{middle}},
		{name: "truncated", cut: last.At.Offset() + timestamp, lost: []format.FrameHeader{last}, accept: true},
	}
}

func (d *sortedCorruption) apply(w *world, path string) {
	for _, pos := range d.bytes {
		flipBit(w, path, 8*pos+3)
	}
	if d.cut > 0 {
		must(w.t, w.mem.WriteFileAtomic(path, mustRead(w, path)[:d.cut]))
	}
}

// dropRevived removes the batches that older files supply at the offsets which only a lost table has claimed.
func dropRevived(served, want map[tp][]modelBatch) {
	for id := range served {
		served[id] = slices.DeleteFunc(served[id], func(b modelBatch) bool { return !slices.Contains(want[id], b) })
	}
	maps.DeleteFunc(served, func(_ tp, batches []modelBatch) bool { return len(batches) == 0 })
}

// forEachSortedCorruption calls check with each kind of corruption in the sorted files of random directories, and the batches in intact frames.
func forEachSortedCorruption(t *testing.T, check func(t *testing.T, what string, w *world, d sortedCorruption, path string, want map[tp][]modelBatch)) {
	for seed := range uint64(scaled(12)) {
		testwait.Bubble(t, func(t *testing.T) {
			w, _ := randomDirectory(t, seed)
			e := w.crashed(false).open(manual)
			all, _ := servedBatches(t, e)
			files := liveSortedFiles(e)
			if len(files) == 0 {
				t.Fatalf("seed %d has no sorted file", seed)
			}
			if testing.Short() {
				files = files[:min(len(files), 2)]
			}
			for _, f := range files {
				path := e.filePath(f.Kind, f.ID)
				for _, d := range sortedCorruptions(f, framesOf(t, w, e, f)) {
					corrupt := w.crashed(false)
					d.apply(corrupt, path)
					check(t, fmt.Sprintf("seed %d, %s, %s", seed, f.Name(), d.name), corrupt, d, path, withoutFrames(t, e, all, d.lost...))
				}
			}
		})
	}
}

func TestRebuildGivesUpOnlyTheCorruptFramesOfASortedFile(t *testing.T) {
	t.Parallel()
	forEachSortedCorruption(t, func(t *testing.T, what string, w *world, d sortedCorruption, path string, want map[tp][]modelBatch) {
		w = w.crashed(true)
		if problems := problemsOf(t, w); !strings.Contains(problems, path) {
			t.Errorf("%s: verify reports %q", what, problems)
		}
		e, _, err := w.tryOpen(manual)
		if d.accept != errors.Is(err, ErrCorrupt) {
			t.Fatalf("%s: the start has returned %v", what, err)
		}
		if err == nil && len(d.lost) > 0 { // that rebuild has not read the frames
			closeEngine(t, e)
			w = w.crashed(true)
		}
		if d.accept || len(d.lost) > 0 {
			e, _, err = w.tryOpen(acceptingCorruption)
		}
		for _, when := range []string{", rebuilt", ", restarted"} {
			if err != nil {
				t.Fatalf("%s%s: %v", what, when, err)
			}
			must(t, e.unlink.run())
			served, _ := servedBatches(t, e)
			if d.accept && strings.Contains(d.name, "table") {
				dropRevived(served, want)
			}
			mustEqual(t, what+when, served, want)
			closeEngine(t, e)
			e, _, err = w.tryOpen(manual)
		}
		must(t, err)
		closeEngine(t, e)
	})
}

func TestScrubberHasCorruptSortedFilesReplaced(t *testing.T) {
	t.Parallel()
	forEachSortedCorruption(t, func(t *testing.T, what string, w *world, d sortedCorruption, path string, want map[tp][]modelBatch) {
		if len(d.lost) > 0 {
			return
		}
		e := w.open(manual)
		scrubbed(t, w, e)
		closeEngine(t, e)
		e = w.open(manual)
		if got := e.FileFaults().Corrupt; !slices.Equal(got, []string{filepath.Join(walDir, filepath.Base(path))}) {
			t.Fatalf("%s: the corrupt files are %v", what, got)
		}
		err := e.Compact()
		must(t, e.unlink.run())
		if got := e.FileFaults().Corrupt; len(got) > 0 || err != nil {
			t.Fatalf("%s: after the copy (%v), the corrupt files are %v", what, err, got)
		}
		closeEngine(t, e)
		inOrder(t, what, w)
		e = w.crashed(true).open(manual)
		served, _ := servedBatches(t, e)
		mustEqual(t, what, served, want)
		closeEngine(t, e)
	})
}

// mustReplace checks that the scrubber finds a file corrupt, and that the directory is intact once the rewriter has run.
func mustReplace(t *testing.T, what string, w *world, e *Engine, name string) {
	t.Helper()
	want := contents(t, e)
	scrubbed(t, w, e)
	if got := e.FileFaults().Corrupt; !slices.Equal(got, []string{filepath.Join(walDir, name)}) {
		t.Fatalf("%s: the corrupt files are %v", what, got)
	}
	mustRewrite(t, e)
	if got := e.FileFaults().Corrupt; len(got) > 0 {
		t.Errorf("%s: %v are still corrupt", what, got)
	}
	closeEngine(t, e)
	inOrder(t, what, w)
	mustEqual(t, what, contents(t, w.crashed(true).open(manual)), want)
}

func TestScrubberHasCorruptWALFilesReplaced(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, part := range []string{"header", "first frame", "control frame", "frame header", "dead batch", "erasure list"} {
			f := newSharedFile(t, 20_000)
			live, dead := f.entry(f.kept, 1), f.entry(f.removed, 1)
			f.delete()
			pos, ok := map[string]int64{
				"header": 20, "first frame": 165, "control frame": 290, "frame header": int64(live.Pos) - 2, "dead batch": int64(dead.Pos) + 100,
			}[part]
			if ok {
				flipBit(f.w, f.path, 8*pos)
			} else {
				mustRewrite(t, f.e)
				flipBit(f.w, f.path+datafile.ErasedSuffix, 100)
			}
			mustReplace(t, part, f.w, f.e, fileName(1))
		}
	})
}

// A batch whose leader epoch has changed must not be copied, so the file stays until its records are deleted.
func TestFileThatCannotBeCopiedIsReportedUntilItsRecordsAreGone(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		const leaderEpoch = 15
		flipBit(f.w, f.path, 8*(int64(f.entry(f.removed, 0).Pos)+leaderEpoch))
		scrubbed(t, f.w, f.e)
		mustRewrite(t, f.e)
		if _, err := f.w.mem.Size(f.path); err != nil || len(f.removed.Holes()) != 1 {
			t.Fatalf("the log has the holes %v, and its file: %v", f.removed.Holes(), err)
		}
		must(t, f.removed.AdvanceStart(1))
		must(t, f.e.sealActive())
		f.w.advance(unreadableRetryDelay + time.Minute)
		mustRewrite(t, f.e)
		if d := f.e.FileFaults(); len(d.Corrupt) > 0 || len(f.removed.Holes()) > 0 {
			t.Errorf("%+v, and the holes %v", d, f.removed.Holes())
		}
	})
}

func TestFileIsReplacedAfterItsCorruptRecordsAreFetchedAgain(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		flipBit(f.w, f.path, 8*(int64(f.entry(f.removed, 3).Pos)+100))
		scrubbed(t, f.w, f.e)
		mustRewrite(t, f.e)
		if d := f.e.FileFaults(); len(d.Corrupt) > 0 || len(f.removed.Holes()) != 1 {
			t.Fatalf("faults %+v, holes %v", d, f.removed.Holes())
		}
		must(t, f.removed.Truncate(3))
		must(t, f.e.sealActive())
		mustRewrite(t, f.e)
		closeEngine(t, f.e)
		inOrder(t, "after the repair", f.w)
	})
}

// An idle directory fills no WAL file, so its index keeps the removed records unless the rewriter has the removal sealed.
func TestFileIsReplacedOnAnIdleDirectoryAfterItsCorruptRecordsAreRemoved(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*testing.T, *Log){
		"truncated": func(t *testing.T, l *Log) { must(t, l.Truncate(3)) },
		"deleted":   func(t *testing.T, l *Log) { must(t, l.AdvanceStart(4)) },
		"fetched again": func(t *testing.T, l *Log) {
			must(t, l.Truncate(3))
			mustAppend(t, l, spec{size: 20_000})
		},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				f := newSharedFile(t, 20_000)
				flipBit(f.w, f.path, 8*(int64(f.entry(f.removed, 3).Pos)+100))
				scrubbed(t, f.w, f.e)
				remove(t, f.removed)
				want := contents(t, f.e)
				must(t, f.e.Compact())
				runJobs(t, f.e)
				if faults := f.e.FileFaults(); len(faults.Corrupt) > 0 {
					t.Errorf("%v are still corrupt", faults.Corrupt)
				}
				if f.e.rewrite.faults.isCorrupt(f.removed) {
					t.Error("the log is excluded from compaction by key")
				}
				closeEngine(t, f.e)
				inOrder(t, name, f.w)
				mustEqual(t, name, contents(t, f.w.crashed(true).open(manual)), want)
			})
		})
	}
}

func TestOnlyLastingReadErrorsMarkAFile(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for failures, want := range map[int]int{1: 0, 2: 1} {
			w, _, file := sortedDirectory(t)
			e := w.open(manual)
			left := failures
			w.fault.Set(env.FaultHooks{ReadAt: func(path string, _ int64) error {
				if !strings.HasSuffix(path, file.Name()) || left == 0 {
					return nil
				}
				left--
				return syscall.EIO
			}})
			scrubbed(t, w, e)
			if got := e.FileFaults().Corrupt; len(got) != want {
				t.Errorf("after %d failures the corrupt files are %v", failures, got)
			}
			w.advance(time.Hour) // the next pass
			if got := e.FileFaults().Corrupt; len(got) > 0 {
				t.Errorf("%v are corrupt although they were read", got)
			}
		}
	})
}

func TestUnreadableTableOrLinkedFileIsReportedUntilItIsReadable(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, suffix := range []string{".sst", ".linked"} {
			w := newWorld(t)
			s := &simulation{t: t, w: w, rng: rand.New(rand.NewPCG(1, 1)), now: model{}}
			s.importLogs()
			e := w.open(manual)
			must(t, e.sealActive())
			synctest.Wait()
			w.fault.Set(env.FaultHooks{ReadAt: func(path string, _ int64) error {
				if strings.HasSuffix(path, suffix) {
					return syscall.EIO
				}
				return nil
			}})
			scrubbed(t, w, e)
			w.advance(confirmDelay)
			if got := e.FileFaults().Corrupt; len(got) == 0 || !strings.HasSuffix(got[0], suffix) {
				t.Errorf("%s: the corrupt files are %v", suffix, got)
			}
			w.fault.Set(env.FaultHooks{})
			w.advance(unreadableRetryDelay)
			if got := e.FileFaults().Corrupt; len(got) > 0 {
				t.Errorf("%v are corrupt although they are readable", got)
			}
		}
	})
}

func TestRebuildWithACorruptErasureListOfASortedFile(t *testing.T) {
	t.Parallel()
	lists := 0
	for seed := uint64(1); lists == 0 || seed < uint64(scaled(18)); seed += 3 {
		testwait.Bubble(t, func(t *testing.T) {
			w, want := randomDirectory(t, seed)
			for name := range copyDir(w, walDir) {
				if !strings.HasSuffix(name, format.FileSorted.Suffix()+datafile.ErasedSuffix) {
					continue
				}
				lists++
				for _, options := range []func(*Options){manual, acceptingCorruption} {
					corrupt := w.crashed(true)
					flipBit(corrupt, filepath.Join(testDir, walDir, name), 100)
					e := corrupt.open(options)
					wantLogs(t, name, e, want)
					mustRewrite(t, e)
					closeEngine(t, e)
					inOrder(t, name, corrupt)
				}
			}
		})
	}
}

// mustBeSetAside checks that a start keeps a file with its contents, and reports it until it is removed.
func mustBeSetAside(t *testing.T, w *world, name string) {
	t.Helper()
	data := mustRead(w, filepath.Join(testDir, walDir, name))
	if _, _, err := w.tryOpen(manual); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("the start has returned %v", err)
	}
	closeEngine(t, w.open(acceptingCorruption))
	if kept := copyDir(w, setAsideDir); !maps.EqualFunc(kept, dirCopy{name: data}, slices.Equal) {
		t.Fatalf("%v were set aside", slices.Collect(maps.Keys(kept)))
	}
	if problems := problemsOf(t, w); !strings.Contains(problems, name+" was set aside") {
		t.Errorf("verify reports %q", problems)
	}
	e := w.open(manual)
	if got := e.FileFaults().SetAside; !slices.Equal(got, []string{name}) {
		t.Errorf("%v are reported", got)
	}
	must(t, w.mem.RemoveAll(filepath.Join(testDir, setAsideDir)))
	if got := e.FileFaults().SetAside; len(got) > 0 {
		t.Errorf("%v are reported after their removal", got)
	}
}

func TestUnreadableSortedFileIsSetAside(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, e, file := sortedDirectory(t)
		w = w.crashed(true)
		must(t, w.mem.WriteFileAtomic(e.filePath(file.Kind, file.ID), []byte(strings.Repeat("garbage ", int(file.End)))))
		mustBeSetAside(t, w, file.Name())
	})
}

func TestSortedFileIsSetAsideIfTheWALFilesAfterItAreLost(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, _, file := sortedDirectory(t)
		files := copyDir(w, walDir)
		mustBeSetAside(t, w.with(walDir, dirCopy{file.Name(): files[file.Name()]}).crashed(true), file.Name())
	})
}

func TestUnreadableWALFileIsSetAside(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, entries := unsealedFiles(t)
		name := fileName(entries[1].File)
		overwriteWAL(t, w, entries[1].File, 0, make([]byte, len(mustRead(w, filepath.Join(testDir, walDir, name)))))
		mustBeSetAside(t, w, name)
	})
}

// Only the index shows that this file was durable.
func TestZeroedNewestFileIsNoTornTail(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		must(t, e.sealActive())
		hit := appendDurably(t, l, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, hit.File, 0, make([]byte, len(mustRead(w, e.filePath(format.FileWAL, hit.File)))))
		mustBeSetAside(t, w, fileName(hit.File))
	})
}

func TestCorruptFirstFrameOfTheNewestFileLosesNoRecords(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, loseIndex := range []bool{false, true} {
			w, entries := unsealedFiles(t)
			w = w.crashed(loseIndex)
			overwriteWAL(t, w, entries[2].File, 0, make([]byte, format.FileHeaderLen+format.FrameHeaderLen))
			if n := len(readAll(t, mustLog(t, w.open(acceptingCorruption), topic(1, 0)), 0, 1<<20)); n != 3 {
				t.Errorf("index lost %v: %d of 3 intact records are left", loseIndex, n)
			}
		}
	})
}
