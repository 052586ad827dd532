package testwait

import (
	"strings"
	"testing"
	"time"
)

func TestIdle(t *testing.T) {
	Run(t, "waits for goroutines", func(t *testing.T) {
		done := false
		go func() { done = true }()
		Idle(t, "the goroutine has run", func() bool { return done })
	})
	Run(t, "does not wait for timers", func(t *testing.T) {
		r := &recorder{TB: t}
		fired := false
		timer := time.AfterFunc(time.Nanosecond, func() { fired = true })
		defer timer.Stop()
		Idle(r, "the timer has fired", func() bool { return fired })
		if !strings.HasSuffix(r.failure, "the timer has fired") {
			t.Errorf("failure %q, want it to name the condition", r.failure)
		}
	})
}
