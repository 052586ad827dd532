package node

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/steppedclock"
)

func TestSweepDiscountsAForwardStepOfTheStoresClock(t *testing.T) {
	const day, step = 24 * time.Hour, 400 * 24 * time.Hour
	began := time.Now()
	for _, storeSteps := range []bool{true, false} {
		var s storeSweep
		s.schedule(began, 0)
		for days := range 10 {
			storeNow := began.Add(time.Duration(days) * day)
			now, want := steppedclock.Stepped(storeNow, step), time.Duration(0)
			if storeSteps {
				storeNow = now
			}
			if storeSteps && days < 7 {
				want = step
			}
			if got := s.gained(now, storeNow.Round(0), 7*day); got != want {
				t.Errorf("the store's clock steps: %t; day %d: gained %v, want %v", storeSteps, days, got, want)
			}
		}
	}
}
