package log

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// The syncer waits a moment for more appends, but not while a seal waits for the sync: the appends may depend on that seal.
func TestTheSyncerDoesNotWaitForAppendsWhenASealWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FlushPolicy = FlushAlways })
		l := mustLog(t, e, topic(1, 0))
		w.fault.Set(env.FaultHooks{SyncData: func(string) error { w.clock.Advance(3 * time.Millisecond); return nil }})
		flushedTo := func(end offset) func() bool { return func() bool { return l.Ends().Flushed >= end } }
		first := mustAppend(t, l, spec{size: 2 * minGatherBytes})
		testwait.Idle(t, "the first is flushed", flushedTo(first.Last+1))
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
