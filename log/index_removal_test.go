package log

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// withPendingRemovals returns an engine whose last seal has removed the runs of one log, and left those of two others.
func withPendingRemovals(t *testing.T, w *world, remove func(*Log) error) (*Engine, []*Log) {
	e := w.open(smallSections)
	logs, err := e.CreateLogs([]tp{topic(1, 0), topic(1, 1), topic(1, 2)}, LogConfig{})
	must(t, err)
	appendRunsTo(t, 10, logs...)
	suspendUpkeep(e)
	before := e.Stats().LiveBytes
	for _, l := range logs {
		must(t, remove(l))
	}
	must(t, e.sealActive())
	if live := e.Stats().LiveBytes; live != before/3*2 || e.index.RemovalCount() != 2 {
		t.Fatalf("the seal has left %d of %d bytes, and %d pending removals", live, before, e.index.RemovalCount())
	}
	return e, logs
}

func deleteLog(l *Log) error { return l.e.DeleteLogs(l.id) }

func checkNoRecordKeys(t *testing.T, e *Engine) {
	t.Helper()
	for _, kind := range []byte{indexkey.Removal, indexkey.Entry, indexkey.Run, indexkey.Section} {
		must(t, scanRaw(e.index, []byte{kind}, []byte{kind + 1}, func(k, _ []byte) (bool, error) {
			t.Errorf("the index still has the key %q", k)
			return false, nil
		}))
	}
	if live := e.Stats().LiveBytes; live != 0 || e.index.RemovalCount() != 0 {
		t.Errorf("%d live bytes and %d pending removals are left", live, e.index.RemovalCount())
	}
}

func TestPendingRemovalsAreCompletedAfterACrashAndBeforeAShutdown(t *testing.T) {
	t.Parallel()
	for _, remove := range []func(*Log) error{deleteLog, func(l *Log) error { return l.AdvanceStart(10) }} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e, _ := withPendingRemovals(t, w, remove)
			crashed := w.crashed(false)
			after := crashed.open(smallSections)
			if len(after.Logs()) != len(e.Logs()) {
				t.Errorf("the logs are %v after the crash, and were %v", after.Logs(), e.Logs())
			}
			after.seal.retry()
			synctest.Wait()
			checkNoRecordKeys(t, after)

			stopped := w.crashed(false)
			closeEngine(t, stopped.open(smallSections))
			checkNoRecordKeys(t, stopped.open(smallSections))
		})
	}
}

func TestLogThatIsCreatedAgainDoesNotInheritAPendingRemoval(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e, logs := withPendingRemovals(t, w, deleteLog)
		l := mustLog(t, e, logs[2].id)
		appendRunsTo(t, 2, l)
		finishUpkeep(t, e)
		acrossRestarts(t, w, l, func(when string, l *Log) {
			if batches := readAll(t, l, 0, 1<<20); len(batches) != 2 || l.Size() != l.e.Stats().Size {
				t.Errorf("%s: %d batches and %d of %d bytes", when, len(batches), l.Size(), l.e.Stats().Size)
			}
		})
	})
}

func TestPendingRemovalKeepsItsReason(t *testing.T) {
	t.Parallel()
	for _, expired := range []bool{true, false} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			withPendingRemovals(t, w, func(l *Log) error { return l.moveLogStart(10, expired || l.id.Partition == 0) })
			e := w.crashed(false).open(smallSections)
			finishUpkeep(t, e)
			for _, f := range e.seal.sealedFiles(false) {
				if f.Payload > 0 && (f.DeletedAt == 0 || f.OnlyExpired() != expired) {
					t.Errorf("expired %v: file %d has %+v", expired, f.ID, f.Stats)
				}
			}
		})
	}
}

// blockingHold makes retention wait.
type blockingHold chan struct{}

func (h blockingHold) HeldFrom(tp) offset { <-h; return notHeld }

func TestSlowRetentionDoesNotDelayHighWatermarks(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, hold := newWorld(t), make(blockingHold)
		e := w.open(nil)
		defer close(hold)
		l, err := e.CreateLog(topic(1, 0), LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1, Hold: hold})
		must(t, err)
		mustAppend(t, l, spec{})
		w.advance(defaultRetention)
		l.NoteHighWatermark(1)
		w.advance(highWatermarkInterval)
		if l.highLogged != 1 {
			t.Errorf("the stored high watermark is %d", l.highLogged)
		}
	})
}

// The removal is deferred before the pass, or in the seal that precedes its installation. The log starts within a run, or after it.
func TestLogWithAPendingRemovalIsCompactedByKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		start  offset
		sealed bool
	}{{1, true}, {2, true}, {1, false}, {2, false}} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) {
				manual(o)
				o.indexLimits = index.Limits{SectionRuns: 4} // every deletion leaves a pending removal
			})
			l := logWith(t, e, 1, byKey)
			for range 3 {
				write(t, l, w.clock.Now(), "key", "old")
				write(t, l, w.clock.Now(), "key", "new")
				must(t, e.sealActive())
			}
			suspendUpkeep(e)
			must(t, l.AdvanceStart(c.start))
			if c.sealed {
				must(t, e.sealActive())
			}
			mustClean(t, e)
			acrossRestarts(t, w, l, func(when string, l *Log) {
				if _, records, _ := lastValues(t, l); records != 1 {
					t.Errorf("%+v, %s: %d records are left", c, when, records)
				}
			})
		})
	}
}

func TestVerifyHasNoDigestOfRecordsThatAreOwed(t *testing.T) {
	t.Parallel()
	for _, remove := range []func(*Log) error{deleteLog, func(l *Log) error { return l.AdvanceStart(10) }} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			withPendingRemovals(t, w, remove)
			report, err := Verify(w.crashed(false).mem, testDir)
			if err != nil || len(report.Problems)+len(report.Gaps)+len(report.Digests) > 0 {
				t.Errorf("%+v, %v", report, err)
			}
		})
	}
}

func TestUnreadableLogDoesNotHoldUpOtherRemovals(t *testing.T) {
	t.Parallel()
	for unreadable := range 2 {
		testwait.Bubble(t, func(t *testing.T) {
			e, logs := withPendingRemovals(t, newWorld(t), deleteLog)
			broken, other := logs[1+unreadable].id, logs[2-unreadable].id
			err := e.seal.runJob(func() error {
				malformed := rawKey{indexkey.OfOffset(nil, indexkey.Run, broken, 1000), []byte{0xff}}
				return errors.Join(ingestRaw(e.index, malformed), e.seal.completeRemovals())
			})
			if !errors.Is(err, indexkey.ErrMalformed) || e.seal.newChange().PendingRemoval(broken) != index.RemovalLog || e.seal.newChange().PendingRemoval(other) != index.RemovalNone {
				t.Errorf("%d removals are pending: %v", e.index.RemovalCount(), err)
			}
		})
	}
}

func TestDeletedLogsLeaveTheMemory(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes = 64 << 20 })
		ids := make([]tp, maxUnsealedDeletions)
		for i := range ids {
			ids[i] = topic(1, int32(i))
		}
		_, err := e.CreateLogs(ids, LogConfig{})
		must(t, err)
		for i, part := range [][]tp{ids[:10], ids[10:]} {
			must(t, e.DeleteLogs(part...))
			w.advance(time.Second)
			if seals := e.Stats().Seals; seals != int64(i) {
				t.Errorf("%d seals after deleting %d logs", seals, len(part))
			}
		}
	})
}
