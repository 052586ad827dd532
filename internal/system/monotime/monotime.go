// Package monotime keeps intervals and deadlines independent of steps of the wall clock, where a time.Time from Clock.Now cannot simply be
// kept: in an atomic variable or a compact table (Instant), and after the time was stored or sent to another node (Past, Anchor).
//
// Pure code may use it, because every function is told the time. test/arch lists all remaining uses of the wall clock.
package monotime

import (
	"sync"
	"sync/atomic"
	"time"
)

// Instant is a reading of this process's monotonic clock, in nanoseconds. It starts at the Unix time of the process's start, so it is
// positive, and 0 can mean "never". It differs from the Unix time by all steps since then.
type Instant int64

var origin = time.Now()

// Of returns the instant of t. If t has no monotonic reading, as with a test's clock, that is its Unix time.
func Of(t time.Time) Instant { return Instant(origin.UnixNano()).Add(t.Sub(origin)) }

// Add returns i+d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns i-earlier.
func (i Instant) Sub(earlier Instant) time.Duration { return time.Duration(i - earlier) }

// Seconds returns i in whole seconds.
func (i Instant) Seconds() int64 { return int64(i) / int64(time.Second) }

// Atomic is an atomic Instant.
type Atomic struct{ v atomic.Int64 }

// Load returns the value.
func (a *Atomic) Load() Instant { return Instant(a.v.Load()) }

// Store sets the value.
func (a *Atomic) Store(i Instant) { a.v.Store(int64(i)) }

// Swap sets the value, and returns the previous one.
func (a *Atomic) Swap(i Instant) Instant { return Instant(a.v.Swap(int64(i))) }

// CompareAndSwap sets the value to next if it is old, and reports whether it was.
func (a *Atomic) CompareAndSwap(old, next Instant) bool {
	return a.v.CompareAndSwap(int64(old), int64(next))
}

// Past converts the wall-clock label of a past event into a time with a monotonic reading, which later steps do not affect. A label in the
// future counts as now, so it postpones work by no more than the work's interval. The caller keeps the result.
func Past(now, label time.Time) time.Time { return convert(now, label, 0) }

func convert(now, label time.Time, maxAhead time.Duration) time.Time {
	return now.Add(min(label.Round(0).Sub(now), maxAhead))
}

// Unconfirmed returns the part of an age that a second clock does not confirm. The first clock has dated the event and measured the age, and
// is now skew ahead of the second. If the event is more than maxAhead in the second clock's future, they have disagreed all along, and the
// result is 0. So a lasting skew postpones work by a limited time, without any state that a restart would lose.
func Unconfirmed(age, skew, maxAhead time.Duration) time.Duration {
	if skew-age > maxAhead {
		return 0
	}
	return max(skew, 0)
}

// Anchor converts a label that is read again and again, such as one in the metadata. It is safe for concurrent use.
type Anchor struct {
	mu        sync.Mutex
	label, at time.Time
}

// Resolve returns the time with a monotonic reading that the label stood for at the first call with it. A label that was more than
// maxAhead in the future counts as that much: 0 suits a past event, and the longest possible timeout suits a deadline.
func (a *Anchor) Resolve(now, label time.Time, maxAhead time.Duration) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at.IsZero() || !a.label.Equal(label) {
		a.label = label.Round(0)
		a.at = convert(now, label, maxAhead)
	}
	return a.at
}
