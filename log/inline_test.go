package log

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// appendThen appends inline and calls then, WriteInline or LeaveForSync. The channel gets what Done is called with.
func appendThen(t *testing.T, l *Log, s spec, then func(*Log, Publisher)) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	if _, err := l.Append(Append{Data: s.batch(t), Inline: true, Done: func(err error) { done <- err }}); err != nil {
		t.Error(err)
		close(done)
		return done
	}
	then(l, nil)
	return done
}

// appendInline appends and writes inline.
func appendInline(t *testing.T, l *Log, s spec) <-chan error {
	t.Helper()
	return appendThen(t, l, s, (*Log).WriteInline)
}

// appendForSync appends, and leaves the data for the next sync if the syncer is busy.
func appendForSync(t *testing.T, l *Log, s spec) <-chan error {
	t.Helper()
	return appendThen(t, l, s, (*Log).LeaveForSync)
}

func TestAnInlineAppendIsWrittenByTheAppender(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FlushPolicy = FlushNever })
		l := mustLog(t, e, topic(1, 0))
		synctest.Wait()
		select {
		case err := <-appendInline(t, l, spec{}):
			if err != nil || l.Ends().Written != 1 {
				t.Fatalf("%v, written up to %d", err, l.Ends().Written)
			}
		default:
			t.Fatal("WriteInline has returned, and nothing is written")
		}
		if err := <-appendInline(t, l, spec{size: 2 * MaxInline}); err != nil { // the writer's goroutine does that
			t.Fatal(err)
		}
		readAll(t, l, 0, 1<<20)
	})
}

func TestAnInlineAppendDuringAWriteIsWrittenNext(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		flush(t, e)
		g := w.gate()
		push1(t, other, spec{})
		<-g.at
		done := appendInline(t, l, spec{})
		synctest.Wait()
		if l.Ends().Written != 0 {
			t.Fatal("written while another write was under way")
		}
		close(g.pass)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// writeOrLeave ends an inline append in one of the two ways.
func writeOrLeave(l *Log, rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		l.WriteInline(nil)
	} else {
		l.LeaveForSync(nil)
	}
}

// syncGate makes each sync wait at a gate, and end in err.
func (w *world) syncGate(err error) *gate {
	g := &gate{make(chan struct{}, 1000), make(chan struct{})}
	w.fault.Change(func(h *env.FaultHooks) {
		h.SyncData = func(string) error {
			g.at <- struct{}{}
			<-g.pass
			return err
		}
	})
	return g
}

// inASync returns an engine with two logs, and the first log, while a sync is under way. When the gate is opened the sync ends in err.
func inASync(t *testing.T, err error) (*Engine, *Log, *gate) {
	t.Helper()
	w := newWorld(t)
	e := w.open(func(o *Options) { o.FlushPolicy = FlushAlways })
	l, _ := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
	flush(t, e)
	testwait.Idle(t, "no sync is under way", func() bool { return !e.syncs() })
	g := w.syncGate(err)
	if err := <-appendForSync(t, l, spec{}); err != nil || l.Ends().Written != 1 { // no sync is under way: it is written inline
		t.Fatalf("%v, written up to %d", err, l.Ends().Written)
	}
	<-g.at
	return e, l, g
}

func TestAppendsLeftForTheNextSyncAreWrittenTogetherBeforeIt(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e, l, g := inASync(t, nil)
		other, _ := e.Log(topic(2, 0))
		var left []<-chan error
		for i := range 10 {
			left = append(left, appendForSync(t, []*Log{l, other}[i%2], spec{}))
		}
		synctest.Wait()
		writes := e.Stats().Writes
		if n := l.Ends().Written + other.Ends().Written; n != 1 {
			t.Fatalf("%d batches are written while a sync is under way", n)
		}
		close(g.pass)
		for _, done := range left {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		if n := e.Stats().Writes - writes; n > 2 { // one, and the mark behind a sync
			t.Errorf("%d writes for what was left", n)
		}
		testwait.Idle(t, "flush", func() bool { return l.Ends().Flushed == 6 && other.Ends().Flushed == 5 })
	})
}

func TestAppendsAreNotLeftForTheNextSyncBeyondMaxInline(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		_, l, g := inASync(t, nil)
		var left []<-chan error
		for range 3 {
			left = append(left, appendForSync(t, l, spec{size: MaxInline / 3}))
		}
		for _, done := range left {
			if err := <-done; err != nil { // the sync is still running
				t.Fatal(err)
			}
		}
		close(g.pass)
	})
}

func TestAppendsLeftForTheNextSyncFailIfTheSyncFails(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		_, l, g := inASync(t, syscall.EIO)
		done := appendForSync(t, l, spec{})
		close(g.pass)
		if err := <-done; !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
	})
}

func TestAppendsLeftForTheNextSyncAreWrittenWhenTheEngineCloses(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e, l, g := inASync(t, nil)
		done := appendForSync(t, l, spec{})
		closed := make(chan error, 1)
		go func() { closed <- e.Close() }()
		if err := <-done; err != nil { // the writer does it
			t.Fatal(err)
		}
		close(g.pass)
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
	})
}

// syncs reports whether the syncer is busy or about to be.
func (e *Engine) syncs() bool {
	e.sync.mu.Lock()
	defer e.sync.mu.Unlock()
	return e.sync.active > 0 || e.sync.want > e.sync.syncedPosition()
}

func TestInlineAndOtherAppendsMix(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes = 64 << 10 })
		const appenders, each = 8, 200
		var written atomic.Int64
		var all sync.WaitGroup
		for i := range appenders {
			l := mustLog(t, e, topic(1+i/2, 0)) // two share a log
			all.Go(func() {
				for n := range each {
					if (n+i)%3 == 0 {
						mustAppend(t, l, spec{size: 10 * n})
						written.Add(1)
						continue
					}
					how := appendInline
					if n%2 == 0 {
						how = appendForSync
					}
					if err := <-how(t, l, spec{size: 10 * n}); err != nil {
						t.Error(err)
					}
					written.Add(1)
				}
			})
		}
		all.Wait()
		total := 0
		for i := range appenders / 2 {
			total += len(readAll(t, mustLog(t, e, topic(1+i, 0)), 0, 1<<20))
		}
		if total != int(written.Load()) || total != appenders*each {
			t.Errorf("%d batches are there, %d were acknowledged", total, written.Load())
		}
	})
}

func TestUnawaitedAppendIsSyncedLater(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		flush(t, e)
		put := func() {
			t.Helper()
			done := make(chan error, 1)
			if _, err := l.Append(Append{Data: spec{n: 1}.batch(t), Unawaited: true, Done: func(err error) { done <- err }}); err != nil {
				t.Fatal(err)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		put()
		w.advance(unawaitedFlush - 1)
		if ends := l.Ends(); ends.Written != 1 || ends.Flushed != 0 {
			t.Errorf("written up to %d and flushed up to %d, want 1 and 0", ends.Written, ends.Flushed)
		}
		w.advance(1)
		testwait.Idle(t, "the flush", func() bool { return l.Ends().Flushed == 1 })
		put()
		mustAppend(t, other, spec{n: 1})
		testwait.Idle(t, "the flush with other data", func() bool { return l.Ends().Flushed == 2 })
	})
}
