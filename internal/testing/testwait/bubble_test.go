package testwait

import (
	"runtime"
	"strings"
	"sync"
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

// Under the race detector, this crashes with more than one processor.
func TestTimersOfABubbleFireConcurrently(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Bubble(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20_000 {
					<-time.After(0)
				}
			})
		}
		all.Wait()
	})
	if after := runtime.GOMAXPROCS(0); after != before {
		t.Errorf("GOMAXPROCS is %d after the bubble, want %d", after, before)
	}
}
