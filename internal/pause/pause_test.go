package pause

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/env"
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
		synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
