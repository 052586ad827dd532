package balance

import (
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
)

// Pace decides when the next copy may begin, so that copies keep to a rate on average.
type Pace struct {
	limiter ratelimit.Limiter
}

// paceBurst is how long unused rate is saved up. Callers poll: without a burst they would begin only one copy per poll, however small.
const paceBurst = 500 * time.Millisecond

// Allows reports whether a copy may begin now, and counts it if so. A rate of 0 is unlimited.
func (p *Pace) Allows(now time.Time, bytes, perSecond int64) bool {
	if perSecond > 0 && p.limiter.Debt(now) > 0 {
		return false
	}
	p.limiter.Take(now, bytes, perSecond, paceBurst)
	return true
}
