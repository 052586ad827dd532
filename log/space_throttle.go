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

// wait delays an append of n bytes, or until stop is closed.
func (t *spaceThrottle) wait(clock env.Clock, stop <-chan struct{}, n int) {
	rate := t.rate.Load()
	if rate == 0 {
		return
	}
	clock = env.RunningClock(clock)
	t.mu.Lock()
	now, delay := clock.Now(), maxThrottleDelay
	if t.limiter.Debt(now) < maxThrottleDelay {
		delay = min(t.limiter.Take(now, int64(n), rate, throttleBurst), delay)
	}
	t.mu.Unlock()
	if delay < minPause {
		return
	}
	timer := clock.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-stop:
	}
}
