package log

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// bulkWithUnlinkedFile fills several files of 4 MiB, and unlinks one before them, so that a rebuild must read ahead.
func bulkWithUnlinkedFile(t *testing.T, w *world) map[tp][]modelBatch {
	e := w.open(func(o *Options) { manual(o); o.FileBytes = 4 << 20 })
	mustAppend(t, mustLog(t, e, topic(2, 0)), spec{size: 1000})
	must(t, e.DeleteLogs(topic(2, 0)))
	must(t, e.sealActive())
	for range 60 {
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{size: 400 << 10})
	}
	must(t, e.sealActive())
	must(t, e.unlink.run())
	if flush(t, e); e.Stats().Unlinks == 0 {
		t.Fatal("no file was unlinked")
	}
	return contents(t, e)
}

func TestRebuildReadsFilesInParallelAndAtMostTwice(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const jobs = 3
		w := newWorld(t)
		want := bulkWithUnlinkedFile(t, w)
		w = w.crashed(true)

		var mu sync.Mutex
		reads, resume := map[string]int{}, make(chan struct{})
		w.fault.Set(env.FaultHooks{ReadAt: func(name string, off int64) error {
			if _, _, ok := format.ParseName(filepath.Base(name)); ok && off >= 3<<20 { // one read of each pass begins there
				mu.Lock()
				reads[name]++
				mu.Unlock()
				<-resume
			}
			return nil
		}})
		opened := make(chan *Engine)
		go func() { opened <- w.open(func(o *Options) { manual(o); o.CopyJobs = jobs }) }()
		if synctest.Wait(); len(reads) != jobs+1 {
			t.Errorf("%d files are read at once, want %d", len(reads), jobs+1)
		}
		close(resume)
		e := <-opened
		w.fault.Set(env.FaultHooks{})
		for name, n := range reads {
			if n > 2 {
				t.Errorf("%s was read %d times", name, n)
			}
		}
		mustEqual(t, "rebuilt", contents(t, e), want)
	})
}

func TestRebuildReportsItsProgress(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		scattered(t, w, e)
		mustRewrite(t, e)
		flush(t, e)
		w = w.crashed(true)
		w.fault.Set(env.FaultHooks{ReadAt: func(string, int64) error { w.clock.Advance(progressInterval); return nil }})
		var percents []int
		w.open(func(o *Options) {
			o.Events.Recovering = func(_ string, done, total int) {
				percents = append(percents, 100*done/total)
				w.clock.Advance(progressInterval)
			}
		})
		w.fault.Set(env.FaultHooks{})
		if len(percents) < 5 || !slices.IsSorted(percents) || percents[0] > 25 || percents[len(percents)-1] != 100 {
			t.Errorf("progress: %v", percents)
		}
	})
}

type checkedContext struct {
	context.Context
	check func() error
}

func (c checkedContext) Err() error { return c.check() }

func TestInterruptedRebuildStopsWithinAFileAndLosesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		original := newWorld(t)
		e := original.open(rewriting)
		scattered(t, original, e)
		mustRewrite(t, e)
		flush(t, e)
		want := contents(t, e)
		for nth := 1; ; nth++ {
			w := original.crashed(true)
			checks, unchecked := 0, 0
			check := func() error {
				w.clock.Advance(progressInterval)
				checks++
				unchecked = 0
				if checks >= nth {
					return context.Canceled
				}
				return nil
			}
			e, _, err := w.tryOpenContext(checkedContext{t.Context(), check}, func(o *Options) {
				manual(o)
				o.Events.Recovering = func(string, int, int) {
					unchecked++
					w.clock.Advance(progressInterval)
					if unchecked > 1 || checks >= nth {
						t.Errorf("a further file was read after check %d", checks)
					}
				}
			})
			if err == nil && checks < nth && nth > 1 {
				closeEngine(t, e)
				return
			}
			if !errors.Is(err, context.Canceled) || errors.Is(err, ErrCorrupt) {
				t.Fatalf("check %d: %v", nth, err)
			}
			e = w.open(manual)
			mustEqual(t, "after an interruption", contents(t, e), want)
			closeEngine(t, e)
			inOrder(t, "after an interruption", w)
		}
	})
}

func TestReplayReadsTheFramesBeyondThoseVerifiedInAdvance(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	large := func(o *Options) { manual(o); o.FileBytes = 64 << 20 }
	e := w.open(large)
	l := mustLog(t, e, topic(1, 0))
	const frames, batches = 150, 1000
	if frames*batches*kafkaproto.BatchHeaderLen < maxVerifiedBytes {
		t.Fatal("all frames fit")
	}
	batch := spec{}.batch(t)
	for range frames {
		var data []byte
		for i := range batches {
			batch.SetBaseOffset(l.Ends().Next + offset(i))
			data = append(data, batch...)
		}
		_, err := l.Append(Append{Data: data, Follower: true, Origin: OriginReplication})
		must(t, err)
	}
	must(t, e.waitWritten(item{}))
	flush(t, e)
	l, _ = w.crashed(false).open(large).Log(l.id)
	if got := len(readAll(t, l, 0, 1<<20)); got != frames*batches {
		t.Errorf("%d batches, want %d", got, frames*batches)
	}
}
