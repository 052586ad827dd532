package log

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// The syncer waits a moment for more appends, but not while a seal waits for the sync: the appends may depend on that seal.
func TestTheSyncerDoesNotWaitForAppendsWhenASealWaitsForIt(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FlushPolicy = FlushAlways })
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{})
		synctest.Wait()
		w.fault.Set(env.FaultHooks{SyncData: func(string) error { w.clock.Advance(time.Millisecond); return nil }})
		flushedTo := func(end offset) func() bool { return func() bool { return l.Ends().Flushed >= end } }
		for range minGatherAppends { // they share the sync of the next one
			_, err := l.Append(Append{Data: spec{}.batch(t), Unawaited: true})
			must(t, err)
		}
		first := mustAppend(t, l, spec{size: 8 << 10})
		testwait.Idle(t, "the first is flushed", flushedTo(first.Last+1))
		synctest.Wait()
		timers := w.clock.Pending()
		second := mustAppend(t, l, spec{size: 10}) // less than the last sync made durable: the syncer waits for more
		testwait.Idle(t, "the syncer waits for more appends", func() bool { return w.clock.Pending() > timers })
		if l.Ends().Flushed > second.First {
			t.Fatal("the syncer has not waited, so this test shows nothing")
		}
		sealed := make(chan error, 1)
		go func() { sealed <- e.sealActive() }()
		testwait.Idle(t, "the seal ends although no time passes", func() bool { return len(sealed) == 1 })
		must(t, <-sealed)
	})
}

// The clock advances only during a sync, so a syncer that waits for more appends never flushes.
func TestTheSyncerDoesNotWaitAfterTheLargerBatchOfOneProducer(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(func(o *Options) { o.FlushPolicy = FlushAlways }), topic(1, 0))
		w.fault.Set(env.FaultHooks{SyncData: func(string) error { w.clock.Advance(time.Millisecond); return nil }})
		for _, size := range []int{16_000, 16_000, 15_000} {
			appended := mustAppend(t, l, spec{size: size})
			testwait.Idle(t, "the flush", func() bool { return l.Ends().Flushed > appended.Last })
		}
	})
}
