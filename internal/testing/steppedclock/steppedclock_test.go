package steppedclock

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestStepMovesOnlyWallClockInBubble(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var c Clock
		for _, step := range []time.Duration{0, 6 * time.Hour, -400 * 24 * time.Hour, time.Millisecond} {
			before := c.Now()
			timer := c.NewTimer(time.Minute)
			c.Step(step)
			<-timer.C()
			after := c.Now()
			if d := after.Sub(before); d != time.Minute {
				t.Errorf("step %v: monotonic time advanced by %v", step, d)
			}
			if d := after.Round(0).Sub(before); d != time.Minute+step {
				t.Errorf("step %v: wall time advanced by %v", step, d)
			}
			if d := time.Until(after); d != c.Offset() {
				t.Errorf("step %v: the clock is wrong by %v, want %v", step, d, c.Offset())
			}
		}
	})
}

func TestSteppedKeepsMonotonicReading(t *testing.T) {
	now := time.Now()
	stepped := Stepped(now, -time.Hour)
	if monotonic, wall := stepped.Sub(now), stepped.Round(0).Sub(now); monotonic != 0 || wall != -time.Hour {
		t.Errorf("monotonic time moved by %v, wall time by %v", monotonic, wall)
	}
}
