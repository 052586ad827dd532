package log

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testwait"
)

// inSyncListener returns an engine and two logs. The listener of the first is reporting a sync, and returns when resume is closed.
func inSyncListener(t *testing.T) (w *world, e *Engine, held, other *Log, resume chan struct{}) {
	t.Helper()
	w = newWorld(t)
	e = w.open(func(o *Options) { o.FlushPolicy = FlushAlways })
	held, other = mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
	flush(t, e)
	synctest.Wait()
	g := w.syncGate(nil)
	mustAppend(t, held, spec{})
	<-g.at
	synctest.Wait()
	resume = make(chan struct{})
	held.SetListener(func() {
		held.SetListener(nil)
		<-resume
	})
	close(g.pass)
	synctest.Wait()
	return w, e, held, other, resume
}

func TestTheNextSyncRunsDuringListenersButCompletesAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, e, _, other, resume := inSyncListener(t)
		syncs := e.Stats().Syncs
		written := appendForSync(t, other, spec{})
		testwait.Idle(t, "the next sync", func() bool { return e.Stats().Syncs > syncs })
		must(t, <-written)
		flushed := make(chan error, 1)
		go func() { flushed <- e.Flush() }()
		synctest.Wait()
		if len(flushed) > 0 || other.Ends().Flushed != 0 {
			t.Error("a sync has completed while a listener of the previous one is running")
		}
		close(resume)
		must(t, <-flushed)
		testwait.Idle(t, "the flushed offset", func() bool { return other.Ends().Flushed == 1 })
	})
}

func TestCloseWaitsForTheListenersOfASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, e, _, _, resume := inSyncListener(t)
		closed := make(chan error, 1)
		go func() { closed <- e.Close() }()
		synctest.Wait()
		if len(closed) > 0 {
			t.Error("Close has returned while a listener is running")
		}
		close(resume)
		must(t, <-closed)
	})
}

func TestASyncThatFailsDuringListenersAdvancesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, e, held, _, resume := inSyncListener(t)
		w.fault.Change(func(h *env.FaultHooks) { h.SyncData = func(string) error { return syscall.EIO } })
		mustAppend(t, held, spec{})
		testwait.Idle(t, "the failure", func() bool { return e.Failed() != nil })
		close(resume)
		synctest.Wait()
		if flushed := held.Ends().Flushed; flushed != 1 {
			t.Errorf("flushed up to %d, want 1", flushed)
		}
		if err := e.Close(); !errors.Is(err, ErrFailed) {
			t.Errorf("Close returned %v", err)
		}
	})
}
