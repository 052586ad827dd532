package copying

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
)

// Throttle accounts for the records that one node copies over a link, in either direction. It is safe for concurrent use.
type Throttle struct {
	bytes       atomic.Int64
	throttledAt atomic.Pointer[time.Time]

	mu      sync.Mutex
	limiter ratelimit.Limiter
}

// Charge returns how long the caller must wait after a request, to stay within a bandwidth in bytes per second. 0 means no limit.
func (t *Throttle) Charge(bytes int, bandwidth int64, sentAt, now time.Time) time.Duration {
	t.bytes.Add(int64(bytes))
	if bandwidth == 0 || bytes == 0 {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limiter.Take(sentAt, int64(bytes), bandwidth, 0) // charged from sentAt, so the duration of the request counts toward the wait
	return t.limiter.Debt(now)
}

// Bytes returns the total that was charged.
func (t *Throttle) Bytes() int64 { return t.bytes.Load() }

// NoteQuota records that the source has throttled a request.
func (t *Throttle) NoteQuota(now time.Time) { t.throttledAt.Store(&now) }

// ExceedsQuota reports whether the source has throttled a request within the last minute.
func (t *Throttle) ExceedsQuota(now time.Time) bool {
	at := t.throttledAt.Load()
	return at != nil && now.Sub(*at) < time.Minute
}
