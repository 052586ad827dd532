package fairshare

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/security"
)

// Ceiling limits state that has no recorded owner, such as the producer IDs of partitions. Below Limit, nothing is
// charged. Once a measurement has reached Limit, each principal may add another eighth of it, and all principals
// together another half. This stops the principal that causes the growth, while the others keep working.
type Ceiling struct {
	Limit   int64
	Measure func() int64

	credit  atomic.Int64 // bytes that may be added until the next measurement
	reached atomic.Bool

	measuring  sync.Mutex // acquired before mu; guards the next two fields
	measuredAt time.Time
	base       int64 // the size when the allowances began

	mu    sync.Mutex
	added map[security.Principal]int64
	total int64
}

// Reached records a request that adds at most n bytes, and reports whether its additions must pass Admit. It may call
// Measure.
func (c *Ceiling) Reached(now time.Time, n int64) bool {
	if (c.credit.Add(-n) < 0 || c.reached.Load()) && c.measuring.TryLock() {
		defer c.measuring.Unlock()
		if !c.reached.Load() || now.Sub(c.measuredAt).Abs() >= remeasureInterval {
			c.measure(now, n)
		}
	}
	return c.reached.Load()
}

func (c *Ceiling) measure(now time.Time, pending int64) {
	size := c.Measure()
	c.measuredAt = now
	c.credit.Store(max(c.Limit-size, c.Limit/8) - pending)
	if !c.reached.Load() || size <= c.base { // start new allowances, also if as much has expired as was added
		c.base = size
		c.mu.Lock()
		c.added = map[security.Principal]int64{}
		c.total = 0
		c.mu.Unlock()
	}
	c.reached.Store(size >= c.Limit)
}

// Admit charges n bytes to a principal's allowance, unless that is used up. Reached must have returned true.
func (c *Ceiling) Admit(principal security.Principal, n int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.added[principal]+n > c.Limit/8 || c.total+n > c.Limit/2 {
		return false
	}
	c.added[principal] += n
	c.total += n
	return true
}
