package env

import (
	"context"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestSleep(t *testing.T) {
	for name, c := range map[string]struct {
		sleep, timeout, took time.Duration
		want                 bool
	}{
		"completes":         {time.Minute, time.Hour, time.Minute, true},
		"is cancelled":      {time.Hour, time.Minute, time.Minute, false},
		"negative duration": {-time.Second, time.Hour, 0, true},
		"already cancelled": {0, 0, 0, false},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			start := time.Now()
			if got := Sleep(ctx, System().Clock, c.sleep); got != c.want || time.Since(start) != c.took {
				t.Errorf("%s: %v after %v, want %v after %v", name, got, time.Since(start), c.want, c.took)
			}
		})
	}
}
