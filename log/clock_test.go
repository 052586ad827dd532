package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// wrongClock adds an offset to the wall time of a clock.
type wrongClock struct {
	*env.FakeClock
	steps steppedclock.Clock
}

func (c *wrongClock) Now() time.Time {
	return steppedclock.Stepped(c.FakeClock.Now(), c.steps.Offset())
}

func TestClockStepsMoveNeitherQuarantineNorDeletionDeadline(t *testing.T) {
	for _, step := range []time.Duration{-6 * time.Hour, 6 * time.Hour} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			clock := &wrongClock{FakeClock: w.clock}
			e := w.open(func(o *Options) {
				manual(o)
				o.Env.Clock = clock
				o.QuarantineTime = time.Hour
				o.DeletionDeadline = time.Hour
			})
			kept, deleted, stray := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0))
			mustAppend(t, kept, spec{size: 5000})
			mustAppend(t, deleted, spec{size: 100})
			must(t, deleted.AdvanceStart(deleted.Ends().Next))
			must(t, e.sealActive())
			must(t, e.Quarantine(stray.id))
			clock.steps.Step(step)
			for _, over := range []bool{false, true} {
				w.advance(40 * time.Minute)
				if overdue := e.Stats().Backlog.OverdueFiles; overdue > 0 != over {
					t.Errorf("step %v, after %v: %d overdue files", step, w.clock.Now().Sub(testTime), overdue)
				}
				must(t, e.Retain())
				if e.Holds(stray.id) == over {
					t.Errorf("step %v, after %v: the quarantined log is kept: %v", step, w.clock.Now().Sub(testTime), over)
				}
			}
		})
	}
}
