package pause

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// run advances the clock in steps, so that every tick is on time.
func run(clock *env.FakeClock, d time.Duration) {
	synctest.Wait()
	for range d / tickInterval {
		clock.Advance(tickInterval)
		synctest.Wait()
	}
}

func TestPauseIsExcludedFromRunningTimeOnly(t *testing.T) {
	for length, grace := range map[time.Duration]time.Duration{2 * time.Second: 2*time.Second - maxGap, time.Hour: MaxGrace} {
		testwait.Bubble(t, func(t *testing.T) {
			start := time.Now()
			inner := env.NewFakeClock(start)
			reports := make(chan time.Duration, 10)
			c := Watch(inner, func(d time.Duration) { reports <- d })
			defer c.Stop()
			run(inner, time.Minute)
			if !RunningTime(c).Equal(c.Now()) || JustResumed(c) {
				t.Fatal("an idle process counts as paused")
			}

			c.mu.Lock() // the reader is ahead of the tick
			inner.Advance(length)
			ran := RunningTime(c).Sub(start)
			c.mu.Unlock()
			if passed := c.Now().Sub(start); ran != time.Minute+maxGap || passed != time.Minute+length {
				t.Errorf("ran for %v of %v", ran, passed)
			}
			run(inner, grace-tickInterval)
			if !JustResumed(c) {
				t.Errorf("the grace after %v is shorter than %v", length, grace)
			}
			run(inner, tickInterval)
			if JustResumed(c) {
				t.Errorf("the grace after %v is longer than %v", length, grace)
			}
			if len(reports) != 1 || <-reports != length {
				t.Errorf("the pause of %v is not reported exactly once", length)
			}
		})
	}
}

// The report is logged, and the log may be on the disk whose stall must be detected.
func TestBlockedReportIsNoPause(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		inner := env.NewFakeClock(time.Now())
		c := Watch(inner, func(time.Duration) { <-t.Context().Done() })
		defer c.Stop()
		inner.Advance(time.Minute)
		resumed := RunningTime(c)
		run(inner, time.Minute)
		if ran := RunningTime(c).Sub(resumed); ran != time.Minute {
			t.Errorf("ran for %v", ran)
		}
	})
}

func TestForwardStepCountsAsASuspendAndChangesNoTimeout(t *testing.T) {
	for step, suspend := range map[time.Duration]bool{time.Hour: true, minStep: true, minStep - 1: false, -time.Hour: false} {
		testwait.Bubble(t, func(t *testing.T) {
			inner := new(steppedclock.Clock)
			c := Watch(inner, func(d time.Duration) { t.Errorf("a step of %v is reported as a pause of %v", step, d) })
			defer c.Stop()
			reports := make(chan time.Duration, 10)
			c.OnSuspend(func(d time.Duration) {
				if c.Now().After(LastSuspend(c)) {
					reports <- d
				}
			})
			inner.Step(-2 * time.Hour) // must not offset the later step
			time.Sleep(time.Second + tickInterval/2)
			before, pausedBefore := Read(c)

			inner.Step(step)
			if discarded := !before.After(LastSuspend(c)); discarded != suspend || JustResumed(c) != suspend {
				t.Errorf("step %v: earlier times are discarded: %v, just resumed: %v", step, discarded, JustResumed(c))
			}
			time.Sleep(MaxGrace)
			now, paused := Read(c)
			if added := paused - pausedBefore; now.Sub(before) != MaxGrace || added > time.Nanosecond || (added > 0) != suspend {
				t.Errorf("step %v: %v have passed, with a pause of %v", step, now.Sub(before), added)
			}
			if JustResumed(c) || !now.After(LastSuspend(c)) {
				t.Errorf("step %v: the suspend does not end", step)
			}
			if suspend && (len(reports) != 1 || <-reports != step) || len(reports) > 0 {
				t.Errorf("step %v: wrong reports", step)
			}
		})
	}
}

// descheduledClock returns one reading whose wall time is older than its monotonic time.
type descheduledClock struct {
	steppedclock.Clock
	delay atomic.Int64
}

func (c *descheduledClock) Now() time.Time {
	return steppedclock.Stepped(time.Now(), -time.Duration(c.delay.Swap(0)))
}

func TestDelayWithinOneReadingIsNoSuspend(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		inner := new(descheduledClock)
		c := Watch(inner, func(time.Duration) {})
		defer c.Stop()
		inner.delay.Store(int64(2 * minStep))
		time.Sleep(time.Second)
		if !LastSuspend(c).IsZero() {
			t.Error("the next reading counts as a suspend")
		}
	})
}

func BenchmarkLastSuspend(b *testing.B) {
	c := Watch(env.System().Clock, func(time.Duration) {})
	defer c.Stop()
	for b.Loop() {
		LastSuspend(c)
	}
}
