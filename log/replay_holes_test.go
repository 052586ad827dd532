package log

import (
	"errors"
	"fmt"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
)

func TestRebuildMarksOnlyLostOffsets(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		scattered(t, w, e)
		compacted, follower, victim := logWith(t, e, 11, byKey), mustLog(t, e, topic(12, 0)), mustLog(t, e, topic(13, 0))
		write(t, compacted, testTime, "key", "old")
		write(t, compacted, testTime, "key", "new")
		must(t, e.sealActive())
		mustClean(t, e)
		mustRewrite(t, e)
		for i := range 3 {
			mustAppend(t, follower, spec{follower: true, base: offset(5 + 10*i)})
			mustAppend(t, victim, spec{size: 100, text: fmt.Sprint("victim ", i)})
		}
		closeEngine(t, e)
		w = w.crashed(true)
		flip(t, w.mem, "victim 1", 3)
		for _, accept := range []bool{true, false} { // the second start reads the holes from the index
			e = w.open(func(o *Options) { o.AcceptCorruption = accept })
			for _, l := range e.all() {
				if at, found := l.FirstHole(); found != (l.id == victim.id) || found && at != 1 {
					t.Errorf("log %s: hole %v at %d", l.id, found, at)
				}
			}
			closeEngine(t, e)
		}
	})
}

func TestCorruptionBeforeACleanStopIsNoTornTail(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FlushPolicy = FlushNever }) // so only the stop syncs
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{size: 100, text: "first record"})
		mustAppend(t, l, spec{size: 100, text: "last record"})
		closeEngine(t, e)
		w = w.crashed(true)
		flip(t, w.mem, "last record", 3)
		if _, _, err := w.tryOpen(nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("start with a corrupt last record: %v", err)
		}
	})
}

func TestMissingSealedFileBecomesAHole(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, loseIndex := range []bool{false, true} {
			w := newWorld(t)
			e := w.open(manual)
			l := mustLog(t, e, topic(1, 0))
			for range 3 {
				mustAppend(t, l, spec{n: 2})
				must(t, e.sealActive())
			}
			w = w.crashed(loseIndex)
			must(t, w.mem.Remove(e.filePath(format.FileWAL, 2)))
			l, _ = w.open(func(o *Options) { o.AcceptCorruption = true }).Log(l.id)
			if at, _ := l.FirstHole(); at != 2 || len(readAll(t, l, 4, 1<<20)) != 1 {
				t.Fatalf("index lost %v: hole at %d, or later records are missing", loseIndex, at)
			}
			must(t, l.Truncate(2)) // as a follower repairs it
			mustAppend(t, l, spec{n: 2})
			closeEngine(t, l.e)
			if l, _ = w.open(manual).Log(l.id); len(readAll(t, l, 0, 1<<20)) != 2 {
				t.Errorf("index lost %v: the repaired log is incomplete", loseIndex)
			}
		}
	})
}
