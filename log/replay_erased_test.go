package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// sortedFrame is an engine whose only sorted file has offsets 0-19 of a log in one frame, and the live records of another log.
type sortedFrame struct {
	*sharedFile
	frame stored.Entry
}

func newSortedFrame(t *testing.T) *sortedFrame {
	f := &sortedFrame{sharedFile: &sharedFile{t: t, w: newWorld(t).erasing(16)}}
	f.e = f.w.open(manual)
	f.removed = fillForSorting(t, f.e, "", 1)
	mustRewrite(t, f.e)
	f.frame = f.entry(f.removed, 0)
	f.path = f.e.filePath(format.FileSorted, f.frame.File)
	if files := liveSortedFiles(f.e); len(files) != 1 || files[0].ID != f.frame.File || f.frame.Last != 19 {
		t.Fatalf("the entry is %+v, and the sorted files are %+v", f.frame, files)
	}
	f.kept = mustLog(t, f.e, topic(3, 0))
	return f
}

// seal ends the WAL file. Its long run keeps it from being sorted or unlinked, so a rebuild replays its control records.
func (f *sortedFrame) seal() {
	mustAppend(f.t, f.kept, spec{size: 8 << 10})
	must(f.t, f.e.sealActive())
}

func (f *sortedFrame) truncate(to offset) {
	must(f.t, f.removed.Truncate(to))
	f.seal()
}

func (f *sortedFrame) advanceStart(to offset) {
	must(f.t, f.removed.AdvanceStart(to))
	f.seal()
}

// erase erases the dead frame, and stops the engine.
func (f *sortedFrame) erase() {
	_, err := f.e.rewrite.erase(&catalog.Step{Files: []*catalog.File{{ID: f.frame.File}}, SmallHoles: true}, false)
	must(f.t, err)
	if _, err := f.e.shorten(&f.frame, 1); !errors.Is(err, diskio.ErrUnlinked) {
		f.t.Fatalf("the frame is not erased: %v", err)
	}
	f.want = contents(f.t, f.e)
	closeEngine(f.t, f.e)
}

// copyRunAt copies the log's run with an offset to a new sorted file, and unlinks the dead files.
func (f *sortedFrame) copyRunAt(o offset) {
	id := f.entry(f.removed, o).File
	files := f.e.seal.sealedFiles(false)
	s := catalog.Step{Kind: catalog.JobPurge, Only: map[uint32]map[tp]bool{id: {f.removed.id: true}}}
	s.Add(&files[slices.IndexFunc(files, func(info catalog.File) bool { return info.ID == id })])
	must(f.t, f.e.rewrite.perform(&s, false))
	must(f.t, f.e.unlink.run())
}

func TestRebuildTruncatesWithinAnErasedFrameThatIsNotListed(t *testing.T) {
	t.Parallel()
	histories := map[string]func(f *sortedFrame){
		"truncated twice": func(f *sortedFrame) {
			f.truncate(10)
			f.truncate(0)
		},
		"truncated and expired": func(f *sortedFrame) {
			f.truncate(10)
			f.advanceStart(10)
		},
		"truncated and deleted": func(f *sortedFrame) {
			f.truncate(10)
			f.delete()
		},
		"truncated by a checkpoint": func(f *sortedFrame) {
			must(f.t, errors.Join(f.removed.Truncate(10), f.e.sealActive(), f.e.unlink.run()))
			f.advanceStart(10)
		},
		"truncated by a frame": func(f *sortedFrame) {
			must(f.t, errors.Join(f.removed.Truncate(10), f.e.sealActive()))
			mustAppend(f.t, f.removed, spec{size: 8 << 10})
			must(f.t, f.e.unlink.run())
			f.advanceStart(10)
		},
		"truncated by a sorted run": func(f *sortedFrame) {
			must(f.t, f.removed.Truncate(10))
			mustAppend(f.t, f.removed, spec{size: 100})
			must(f.t, f.e.sealActive())
			f.copyRunAt(10)
			f.advanceStart(10)
		},
	}
	for name, history := range histories {
		for _, list := range []string{"corrupt", "missing"} {
			testwait.Run(t, fmt.Sprint(name, ", list ", list), func(t *testing.T) {
				f := newSortedFrame(t)
				history(f)
				f.erase()
				w := f.w.crashed(true)
				if list == "corrupt" {
					flipBit(w, f.path+datafile.ErasedSuffix, 100)
				} else {
					must(t, w.mem.Remove(f.path+datafile.ErasedSuffix))
				}
				e := w.open(manual)
				mustEqual(t, "rebuilt", contents(t, e), f.want)
				scrubbed(t, w, e)
				mustRewrite(t, e)
				mustEqual(t, "rewritten", contents(t, e), f.want)
				closeEngine(t, e)
				inOrder(t, "rewritten", w)
			})
		}
	}
}

// The frame looks like an erased one, but stays live. No interruption may make the rebuild forget that.
func TestRebuildRejectsATruncationWithinACorruptLiveFrame(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSortedFrame(t)
		f.truncate(10)
		f.seal()
		closeEngine(t, f.e)
		f.overwrite(f.path, int64(f.frame.Pos), make([]byte, 100))
		for checks, interrupted := 0, true; interrupted; checks++ {
			left := checks
			w := f.w.crashed(true)
			ctx := checkedContext{t.Context(), func() error {
				left--
				if left < 0 {
					return context.Canceled
				}
				return nil
			}}
			_, _, err := w.tryOpenContext(ctx, manual)
			interrupted = errors.Is(err, context.Canceled)
			if !interrupted && !errors.Is(err, ErrCorrupt) {
				t.Fatalf("the start has returned %v", err)
			}
			_, _, err = w.crashed(false).tryOpen(manual)
			if c, ok := errors.AsType[*CorruptionError](err); !ok || c.File != f.path {
				t.Fatalf("the next start has returned %v", err)
			}
		}
		w := f.w.crashed(true)
		if at, found := w.open(acceptingCorruption).lookup(f.removed.id).FirstHole(); !found || at != 0 {
			t.Errorf("the lost records are no hole: %d, %v", at, found)
		}
	})
}
