package log

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/flow"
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
	testwait.Bubble(t, func(t *testing.T) {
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
	testwait.Bubble(t, func(t *testing.T) {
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
	testwait.Bubble(t, func(t *testing.T) {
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

// smallWindow is the size to which slow syncs shrink the window.
const smallWindow = 1 << 20

// startAdmission asks for the admission of an append that is too large to overtake, and releases it at once. The channel is empty while it waits.
func startAdmission(e *Engine) chan error {
	admitted := make(chan error, 1)
	go func() {
		bytes := e.flow.WindowBytes()
		err := e.flow.Admit(flow.Request{Bytes: bytes})
		if err == nil {
			e.flow.Release(bytes)
		}
		admitted <- err
	}()
	synctest.Wait()
	return admitted
}

// The writer requests the sync after its callbacks. By then a sync for another caller may have covered the append, and no further one follows.
func TestASyncThatPrecedesItsRequestReleasesTheWindow(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(func(o *Options) {
			o.FlushPolicy = FlushAlways
			o.FileBytes = 16 * smallWindow
			o.UnsealedMaxBytes = 64 * smallWindow
		})
		l := mustLog(t, e, topic(1, 0))
		flush(t, e)
		synctest.Wait()
		e.flow.Written(0, e.flow.WindowBytes()-smallWindow) // no sync covers these bytes
		written, resume := make(chan error), make(chan struct{})
		_, err := l.Append(Append{Data: spec{size: smallWindow}.batch(t), Done: func(err error) {
			written <- err
			<-resume
		}})
		must(t, err)
		must(t, <-written)
		flush(t, e)
		close(resume)
		synctest.Wait()

		next := spec{size: smallWindow}.batch(t)
		admitted := make(chan error, 1)
		go func() {
			_, err := l.Append(Append{Data: next, Backlog: 4 * smallWindow}) // too large to overtake
			admitted <- err
		}()
		if synctest.Wait(); len(admitted) == 0 {
			t.Fatal("an append waits for admission, although everything is synced")
		}
		must(t, <-admitted)
	})
}

func TestDeferredRecordsOccupyTheWindowUntilTheirSync(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) {
			o.FlushPolicy = FlushAlways
			o.FileBytes = 16 * smallWindow
		})
		l := mustLog(t, e, topic(1, 0))
		flush(t, e)
		synctest.Wait()
		e.flow.Written(0, smallWindow)
		e.flow.Synced(smallWindow, time.Hour)
		if n := e.flow.WindowBytes(); n != smallWindow {
			t.Fatalf("a slow sync has left a window of %d bytes", n)
		}
		l.DeferSyncs(true)
		g := w.syncGate(nil)
		mustAppend(t, l, spec{size: smallWindow})
		<-g.at // although the clock stands still
		synctest.Wait()
		if len(startAdmission(e)) > 0 {
			t.Error("a whole window is unsynced, and further appends are admitted")
		}
		close(g.pass)
		synctest.Wait()
		must(t, e.flow.Admit(flow.Request{Bytes: e.flow.WindowBytes() - 1, NoWait: true}))
		if len(startAdmission(e)) == 0 {
			t.Error("bytes occupy the window after their sync")
		}
	})
}
