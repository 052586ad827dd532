// Package peak remembers the highest recent value of a measurement, so that a gauge shows a spike that ended between two scrapes.
// The broker and the admin API use it for the usage of their limits. It never reads a clock: the caller supplies the time.
package peak

import (
	"sync"
	"time"
)

// Lifetime is how long a peak is kept.
const Lifetime = 10 * time.Minute

// Recent keeps the highest value for Lifetime. The zero value is ready for concurrent use.
type Recent[T ~int64] struct {
	mu    sync.Mutex
	value T
	at    time.Time
}

// Add records a value.
func (p *Recent[T]) Add(now time.Time, value T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if value >= p.value || now.Sub(p.at) > Lifetime {
		p.value = value
		p.at = now
	}
}

// Value returns the peak, or 0 if it has expired.
func (p *Recent[T]) Value(now time.Time) T {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.at) > Lifetime {
		return 0
	}
	return p.value
}
