package log

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	// minFillTime is how long the free space above the reserve must last at the permitted rate. It is several steps of reclamation.
	minFillTime = 8 * time.Second
	// minThrottledRate lets a disk fill up, and so show in health, if reclamation makes no progress.
	minThrottledRate = 1 << 20
	throttleBurst    = 100 * time.Millisecond
	// maxThrottleDelay bounds how long an append outlasts the shortage, and keeps a change of leader waiting.
	maxThrottleDelay = time.Second
	// maxQuietBytes is the largest Postponable append that is only delayed, never refused. Busy partitions and local producers could
	// otherwise keep the debt at its limit, and so stop the replication of quiet partitions.
	maxQuietBytes = 16 << 10
	// maxThrottledRate is beyond any directory's speed. Above it, appends take no lock here.
	maxThrottledRate = 2 << 30
)

// spaceThrottle slows appends down before they fill a disk that has dead bytes to free. Copying can be slower than the producers, who would
// then be rejected although their records fit. The permitted rate falls with the free space, and so settles where reclamation keeps up.
type spaceThrottle struct {
	rate atomic.Int64 // bytes per second; 0: no limit

	mu      sync.Mutex
	limiter ratelimit.Limiter
}

func (t *spaceThrottle) update(headroom int64, reclaiming bool) {
	rate := max(headroom/int64(minFillTime/time.Second), minThrottledRate)
	if !reclaiming || headroom < 0 || rate > maxThrottledRate {
		rate = 0
	}
	t.rate.Store(rate)
}

// take charges an append of n bytes, and returns its delay. It charges nothing if the earlier appends already need the longest delay.
func (t *spaceThrottle) take(clock env.Clock, n int) (delay time.Duration, charged bool) {
	rate := t.rate.Load()
	if rate == 0 {
		return 0, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := env.RunningClock(clock).Now()
	if t.limiter.Debt(now) >= maxThrottleDelay {
		return maxThrottleDelay, false
	}
	if delay = t.limiter.Take(now, int64(n), rate, throttleBurst); delay < minPause {
		return 0, true
	}
	return min(delay, maxThrottleDelay), true
}

// wait delays an append of n bytes, or until stop is closed.
func (t *spaceThrottle) wait(clock env.Clock, stop <-chan struct{}, n int) {
	delay, _ := t.take(clock, n)
	if delay == 0 {
		return
	}
	timer := env.RunningClock(clock).NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-stop:
	}
}
