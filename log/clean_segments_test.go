package log

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func wantRecords(t *testing.T, want int) func(string, *Log) {
	return func(when string, l *Log) {
		t.Helper()
		if _, got, _ := lastValues(t, l); got != want {
			t.Errorf("%s: %d records, want %d", when, got, want)
		}
	}
}

// One key is updated seven times, a second apart, in batches of 70 bytes. Compaction runs a minute later.
func TestActiveSegmentIsNotCompacted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cfg  LogConfig
		left int
	}{
		"one segment":         {LogConfig{SegmentTime: time.Hour}, 7},
		"old but not rolled":  {LogConfig{SegmentTime: 10 * time.Second}, 7},
		"rolled by time":      {LogConfig{SegmentTime: 4 * time.Second}, 1 + 2},
		"rolled by size":      {LogConfig{SegmentBytes: 300}, 1 + 3},
		"min lag":             {LogConfig{SegmentTime: time.Second, MinCompactionLag: 63 * time.Second}, 1 + 3},
		"max lag":             {LogConfig{MaxCompactionLag: 10 * time.Second, MinDirtyRatio: 1}, 1},
		"max lag not reached": {LogConfig{MaxCompactionLag: time.Hour}, 7},
		"internal topic":      {LogConfig{SegmentTime: 10 * time.Second, Internal: true}, 1},
	} {
		for _, sealed := range []bool{false, true} {
			testwait.Run(t, fmt.Sprint(name, ", sealed ", sealed), func(t *testing.T) {
				w := newWorld(t)
				e := w.open(rewriting)
				l := mustLog(t, e, topic(1, 0))
				for i := range 7 {
					write(t, l, w.clock.Now(), "a", fmt.Sprint(i))
					w.advance(time.Second)
				}
				if sealed {
					must(t, e.sealActive())
				}
				w.advance(time.Minute)
				c.cfg.Compact = true
				acrossRestarts(t, w, l, func(when string, l *Log) {
					l.NoteHighWatermark(7)
					l.SetConfig(c.cfg)
					mustClean(t, l.e)
					wantRecords(t, c.left)(when, l)
				})
			})
		}
	}
}

func TestSegmentBoundariesSurviveCompaction(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), LogConfig{Compact: true, SegmentBytes: 300}) // four batches
		must(t, err)
		for i := range 14 {
			write(t, l, w.clock.Now(), "a", "b")
			mustClean(t, e)
			acrossRestarts(t, w, l, wantRecords(t, min(i/4, 1)+i%4+1))
		}
	})
}

func TestActiveSegmentDoesNotPinWALFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), LogConfig{Compact: true, SegmentTime: time.Hour})
		must(t, err)
		other := mustLog(t, e, topic(2, 0))
		for range 20 {
			write(t, l, w.clock.Now(), "a", "b")
			mustAppend(t, other, spec{size: 8000})
		}
		must(t, other.AdvanceStart(20))
		must(t, e.sealActive())
		must(t, e.Compact())
		mustClean(t, e)
		wantRecords(t, 20)("after reclaiming", l)
		if n := e.Stats().Unlinks; n < 5 {
			t.Errorf("only %d files were unlinked", n)
		}
	})
}

func TestResumedSegmentSearchMatchesFreshOne(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for seed := range uint64(20) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t)
			e := w.open(rewriting)
			l, err := e.CreateLog(topic(1, 0), LogConfig{Compact: true, SegmentBytes: 500, SegmentTime: 10 * time.Second})
			must(t, err)
			at := w.clock.Now()
			for step := range 60 {
				at = at.Add(time.Duration(rng.IntN(4)) * time.Second)
				write(t, l, at, "a", "b")
				ends := l.Ends()
				switch inside := max(ends.Start, ends.Written-offset(rng.IntN(5))); rng.IntN(12) {
				case 0:
					must(t, e.sealActive())
				case 1:
					must(t, l.AdvanceStart(inside))
				case 2:
					must(t, l.Truncate(inside))
				}
				search := func(known cleanable) (offset, cleanable) {
					l.mu.Lock()
					l.mutableRare().cleanable = known
					l.mu.Unlock()
					end, err := l.cleanableEnd(l.Ends().Written, w.clock.Now())
					must(t, err)
					return end, l.rare().cleanable
				}
				known := l.rare().cleanable
				want, _ := search(cleanable{})
				if got, after := search(known); got != want {
					t.Fatalf("seed %d, step %d: cleanable up to %d, want %d; %+v", seed, step, got, want, after.pending)
				}
			}
		}
	})
}

func TestCleanerDoesNotRereadActiveSegment(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), LogConfig{Compact: true, SegmentTime: time.Hour})
		must(t, err)
		write(t, l, w.clock.Now(), "a", "b")
		mustClean(t, e)
		w.fault.Change(func(h *env.FaultHooks) { h.ReadAt = func(string, int64) error { return syscall.EIO } })
		mustClean(t, e)
		write(t, l, w.clock.Now(), "a", "c")
		mustClean(t, e)
	})
}

func TestIdleSegmentClosesByWallClock(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for skew, left := range map[time.Duration]int{0: 1, -24 * time.Hour: 1, 24 * time.Hour: 3} {
			w := newWorld(t)
			e := w.open(manual)
			l := logWith(t, e, 1, LogConfig{Compact: true, SegmentTime: time.Hour})
			for i := range 3 {
				write(t, l, testTime.Add(skew), "a", "b")
				mustClean(t, e)
				wantRecords(t, i+1)("within segment.ms", l)
				w.advance(25 * time.Minute)
			}
			mustClean(t, e)
			wantRecords(t, left)("after segment.ms", l)
			write(t, l, testTime.Add(skew), "a", "c")
			mustClean(t, e)
			wantRecords(t, left+1)("in the next segment", l)
		}
	})
}
