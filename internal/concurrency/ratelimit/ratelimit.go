// Package ratelimit computes the delays that keep work at an average rate. It is pure: the caller supplies the time, holds the lock and waits.
//
// Unlike golang.org/x/time/rate, it accepts a request that exceeds the burst, because a batch, an object or a replica cannot be split to fit.
// The excess becomes debt, which delays later requests.
package ratelimit

import (
	"math"
	"math/bits"
	"time"
)

const maxDuration = time.Duration(math.MaxInt64)

// Limiter is a token bucket that counts in time instead of tokens. Each request moves a "paid until" time forward by its [Cost]. While that time
// is in the future, the limiter is in debt. While it is in the past, the difference is credit, of which a request may use at most the burst.
//
// For example, at 1,000 bytes per second with a burst of one second, an idle limiter delays a request for 3,000 bytes by two seconds: it costs
// three, and the credit covers one.
//
// The rate is an argument of each request, so it may change at any time. Existing debt keeps its duration; to cancel it, assign the zero value,
// which has full credit. A Limiter is not safe for concurrent use.
type Limiter struct {
	paidUntil time.Time
}

// Take charges n units, and returns how long it takes until they and all earlier ones are paid for. burst must not be negative. An unlimited
// rate (see [Cost]) charges nothing and returns 0, even if there is debt.
func (l *Limiter) Take(now time.Time, n, perSecond int64, burst time.Duration) time.Duration {
	if unlimited(perSecond) {
		return 0
	}
	cost := Cost(n, perSecond)
	debt := max(l.Debt(now), -burst)
	debt = min(debt, maxDuration-cost) + cost // saturates
	l.paidUntil = now.Add(debt)
	return max(debt, 0)
}

// Debt returns how long it takes until all requests are paid for. It is negative if the limiter has credit.
func (l *Limiter) Debt(now time.Time) time.Duration { return l.paidUntil.Sub(now) }

// Cost returns how long n units take at a rate, rounded down to a nanosecond. It does not overflow. A rate of math.MaxInt64, zero or less is
// unlimited, and costs nothing.
func Cost(n, perSecond int64) time.Duration {
	if n <= 0 || unlimited(perSecond) {
		return 0
	}
	high, low := bits.Mul64(uint64(n), uint64(time.Second))
	if high >= uint64(perSecond) { // the quotient needs more than 64 bits
		return maxDuration
	}
	nanos, _ := bits.Div64(high, low, uint64(perSecond))
	return time.Duration(min(nanos, math.MaxInt64))
}

func unlimited(perSecond int64) bool { return perSecond <= 0 || perSecond == math.MaxInt64 }
