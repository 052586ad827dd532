package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// failReads makes a WAL file unreadable.
func failReads(w *world, file uint32) {
	w.fault.Set(env.FaultHooks{ReadAt: func(path string, _ int64) error {
		if filepath.Base(path) == fileName(file) {
			return syscall.EIO
		}
		return nil
	}})
}

func TestOneBadFileDoesNotStopReclamation(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"read error", "corruption", "known hole"} {
		testwait.Run(t, fault, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			small, large := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
			for i := range 20 {
				mustAppend(t, small, spec{size: 100, text: fmt.Sprint("record ", i)})
				mustAppend(t, large, spec{size: 10_000})
				must(t, e.sealActive())
			}
			if fault == "read error" {
				failReads(w, 8)
			} else {
				flip(t, w.mem, "record 7-", 3)
			}
			if fault == "known hole" && !errors.Is(small.CheckAt(0, 1<<20), ErrCorrupt) {
				t.Fatal("the corruption was not detected")
			}
			must(t, e.DeleteLogs(large.id))
			must(t, e.sealActive())
			if err := e.Compact(); err == nil && fault != "known hole" {
				t.Error("the fault was not reported")
			}
			mustRewrite(t, e)
			if dead := e.Stats().Backlog.DeadBytes; dead > 40_000 {
				t.Errorf("%d dead bytes remain", dead)
			}
			if fault == "read error" {
				w.fault.Set(env.FaultHooks{})
				w.advance(time.Hour)
				mustRewrite(t, e)
				if dead := e.Stats().Backlog.DeadBytes; dead > 5000 || len(readAll(t, small, 0, 1<<20)) != 20 {
					t.Errorf("after the disk recovered: %d dead bytes, or records are missing", dead)
				}
				return
			}
			w = w.crashed(true)
			flip(t, w.mem, "record 7-", 3) // the first flip was not synced
			rebuilt, _ := w.open(func(o *Options) { o.AcceptCorruption = true }).Log(small.id)
			if hole, _ := rebuilt.FirstHole(); hole != 7 || len(readAll(t, rebuilt, 8, 1<<20)) != 12 {
				t.Errorf("after a rebuild: hole at %d, or later records are missing", hole)
			}
		})
	}
}

func TestOneBadLogDoesNotStopTheCleaner(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, cfg := range []LogConfig{byKey, {Compact: true, SegmentBytes: 100}} { // the pass fails, or the search for segments
			w := newWorld(t)
			e := w.open(manual)
			bad, good := logWith(t, e, 1, cfg), logWith(t, e, 2, byKey)
			for _, l := range []*Log{bad, good} {
				write(t, l, testTime, "key", "old")
				write(t, l, testTime, "key", "new")
				must(t, e.sealActive())
			}
			failReads(w, 1)
			first := e.Clean()
			if err := errors.Join(first, e.Clean()); !errors.Is(err, syscall.EIO) {
				t.Errorf("the read error was not reported: %v", err)
			}
			wantRecords(t, 1)("beside an unreadable log", good)
		}
	})
}

func TestRepairedLogIsCompactedAgain(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		l := logWith(t, e, 1, byKey)
		write(t, l, testTime, "key", "to be corrupted")
		must(t, e.sealActive())
		flip(t, w.mem, "to be corrupted", 3)
		mustClean(t, e)
		must(t, l.Truncate(0))
		write(t, l, testTime, "key", "old")
		write(t, l, testTime, "key", "new")
		must(t, e.sealActive())
		mustClean(t, e)
		wantRecords(t, 1)("after the repair", l)
	})
}

func TestFailedEngineReleasesItsIndex(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		want := scattered(t, w, e)
		e.fail(syscall.EIO)
		if err := e.Close(); !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
		must(t, e.opts.Directory.Close())
		if e = w.open(manual); e.Recovery().Rebuilt {
			t.Error("the index was rebuilt")
		}
		mustEqual(t, "reopened", contents(t, e), want)
	})
}
