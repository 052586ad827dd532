package log

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// directIO selects direct writes with a ring so small that most reads and many appends have to go to the disk.
func directIO(o *Options) { o.WALIO, o.RecentBytes = WALDirect, 16<<10 }

// setWALIO changes the mode of a running engine, without the checks of Open.
func setWALIO(e *Engine, mode WALIO) error {
	return e.waitWritten(item{noSync: true, build: func() []byte {
		e.write.io.mode = mode
		return nil
	}})
}

// killed returns the machine after kill -9: all that was passed to the kernel survives.
func (w *world) killed() *world { return w.on(w.mem.Crash(100, rand.New(rand.NewPCG(1, 1)))) }

func TestRelaxedPoliciesSurviveAKillInDirectFiles(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, policy := range []FlushPolicy{FlushNever, FlushInterval} {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.WALIO = WALDirect })
			strict := mustLog(t, e, topic(1, 0))
			relaxed, err := e.CreateLog(topic(2, 0), LogConfig{Policy: policy})
			must(t, err)
			resume := make(chan struct{})
			t.Cleanup(func() { close(resume) })
			w.fault.Set(env.FaultHooks{SyncData: func(string) error { <-resume; return nil }})
			for i := range 6 { // into the next file
				mustAppend(t, strict, spec{size: 2000})
				mustAppend(t, relaxed, spec{size: 2000})
				l, _ := w.killed().open(nil).Log(relaxed.id)
				if got := len(readAll(t, l, 0, 1<<20)); got != i+1 {
					t.Fatalf("policy %d: %d of %d written batches survive", policy, got, i+1)
				}
			}
		}
	})
}

func TestLeavingFlushAlwaysFlushesTheRing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, queued := range []bool{false, true} {
			w := newWorld(t)
			e := w.open(directIO)
			l := mustLog(t, e, topic(1, 0))
			written := make(chan error, 1)
			// The clock stands still, so an unawaited append gets no sync.
			_, err := l.Append(Append{Data: spec{}.batch(t), Unawaited: true, Inline: true, Done: func(err error) { written <- err }})
			must(t, err)
			if queued {
				l.SetConfig(LogConfig{Policy: FlushInterval})
			}
			l.WriteInline(nil)
			must(t, <-written)
			l.SetConfig(LogConfig{Policy: FlushInterval})
			synctest.Wait()
			wantPositions(t, l, kafkaproto.Positions{Queued: 1, InFile: 1, Durable: 1})
			if recovered, _ := w.killed().open(nil).Log(l.id); recovered.Ends().Written != 1 {
				t.Errorf("queued %t: a written record does not survive a kill", queued)
			}
		}
	})
}

func TestEnteringFlushAlwaysSyncsEarlierAppends(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(func(o *Options) { o.FlushPolicy = FlushNever })
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{})
		l.SetConfig(LogConfig{Policy: FlushAlways})
		testwait.Idle(t, "the record is flushed", func() bool { return l.Ends().Flushed == 1 })
	})
}

func TestSyncMarkLeavesTheRing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(directIO)
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{size: 100})
		flush(t, e)
		w.advance(writeBackDelay)
		testwait.Idle(t, "a frame after the last sync survives a kill", func() bool {
			return w.killed().open(nil).Recovery().CutPosition > e.sync.syncedPosition().Offset()
		})
	})
}

func TestFailedDirectWriteIsNotAcknowledged(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
			w := newWorld(t)
			e := w.open(directIO)
			l := mustLog(t, e, topic(1, 0))
			w.fault.Set(env.FaultHooks{WriteVAt: func(string, int64, int) (int, error) { return 0, cause }})
			_, _ = append1(t, l, spec{size: 100})
			testwait.Idle(t, "the engine fails", func() bool { return errors.Is(e.Failed(), cause) })
			if flushed := l.Ends().Flushed; flushed != 0 {
				t.Errorf("flushed up to %d after %v", flushed, cause)
			}
		}
	})
}

type noDirectFS struct{ env.FS }

func (noDirectFS) OpenDirect(string) (env.File, error) { return nil, syscall.EINVAL }

func TestDirectIsNeverSilentlyBuffered(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		_, _, err := w.tryOpen(func(o *Options) { o.WALIO, o.Env.FS = WALDirect, noDirectFS{w.fault} })
		if !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), "log.wal.io") {
			t.Fatalf("got %v, want the file system's error and the property", err)
		}
		mustLog(t, w.open(nil), topic(1, 0))
	})
}

func TestAutoSwitchesBetweenDirectAndBuffered(t *testing.T) {
	const batchBytes = 256 << 10
	for name, event := range map[string]func(*testing.T, *world, *Log){
		"idle":        func(_ *testing.T, w *world, _ *Log) { w.advance(loadHold) },
		"readers lag": func(t *testing.T, _ *world, l *Log) { readAll(t, l, 0, 1<<20) },
		"many readers": func(t *testing.T, _ *world, l *Log) {
			for range (maxFanOut + 1) * loadBytes / batchBytes {
				readAll(t, l, l.Ends().Written-1, 1<<20)
			}
		},
		"another flush policy":   func(_ *testing.T, _ *world, l *Log) { l.SetConfig(LogConfig{Policy: FlushNever}) },
		"open for direct writes": nil,
	} {
		if testing.Short() && name != "readers lag" && name != "another flush policy" {
			continue // each case writes 28 MiB
		}
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			var reason atomic.Value
			e := w.open(func(o *Options) {
				o.FileBytes, o.RecentBytes = 1<<20, 2<<20
				o.Events.WALIO = func(_ WALIO, why string) { reason.Store(why) }
				if event == nil {
					o.Env.FS = noDirectFS{w.fault}
				}
			})
			must(t, setWALIO(e, WALAuto))
			l := mustLog(t, e, topic(1, 0))
			write := func(bytes int, wantDirect bool) {
				t.Helper()
				for range bytes / batchBytes {
					mustAppend(t, l, spec{size: batchBytes})
					flush(t, e)
				}
				if direct := e.Disk().Direct; direct != wantDirect {
					t.Fatalf("direct is %t at offset %d", direct, l.Ends().Written)
				}
			}
			write(loadBytes/2, false)
			write(2*loadBytes, event != nil)
			if event != nil {
				event(t, w, l)
			}
			write(loadBytes, false)
			if got := reason.Load().(string); name != "idle" && !strings.Contains(got, name) {
				t.Errorf("reported %q", got)
			}
			recovered, _ := w.crashed(true).open(nil).Log(l.id)
			if got, want := len(readAll(t, recovered, 0, 1<<20)), int(l.Ends().Written); got != want {
				t.Errorf("%d of %d batches after a power failure", got, want)
			}
		})
	}
}
