package steppedclock

import (
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Pausing is a clock that skips time in which nothing runs, as in a paused process. A timer that was set before fires late by that much.
type Pausing struct {
	env.Clock
	skipped atomic.Int64
}

// Now implements env.Clock.
func (c *Pausing) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

// Pause skips d once all goroutines wait. It must be called in a bubble.
func (c *Pausing) Pause(d time.Duration) {
	synctest.Wait()
	c.skipped.Add(int64(d))
}
