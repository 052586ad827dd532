package env

import (
	"context"
	"sync"
	"time"
)

// WaitAtMost waits on a condition variable until done returns true, or d has passed. The caller holds c.L, and so does done.
func WaitAtMost(clock Clock, c *sync.Cond, d time.Duration, done func() bool) {
	over := false
	timer := clock.AfterFunc(d, func() {
		c.L.Lock()
		defer c.L.Unlock()
		over = true
		c.Broadcast()
	})
	defer timer.Stop()
	for !over && !done() {
		c.Wait()
	}
}

// Sleep waits for d or until ctx ends. It reports whether ctx is still active.
func Sleep(ctx context.Context, clock Clock, d time.Duration) bool {
	timer := clock.NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
