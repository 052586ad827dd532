package security

import (
	"math"
	"time"
)

// Rate measures how much somebody uses in a second, over the last windows, and how long he must wait when that is too much. It computes as
// Kafka's Rate and QuotaUtils do. It is not safe for several goroutines at once.
type Rate struct {
	windows int           // quota.window.num
	size    time.Duration // quota.window.size.seconds
	samples []rateSample  // a ring of one more than windows; it begins with what is recorded first
	current int
}

type rateSample struct {
	began, last time.Time // last is when something was recorded
	sum         float64
}

// NewRate measures over a number of windows; Kafka has 11 of a second each.
func NewRate(windows int, size time.Duration) *Rate { return &Rate{windows: windows, size: size} }

// Add records a use. A negative one takes back what was recorded before.
func (r *Rate) Add(now time.Time, amount float64) {
	if len(r.samples) == 0 {
		r.samples = append(r.samples, rateSample{began: now})
	}
	if now.Sub(r.samples[r.current].began) >= r.size {
		r.current = (r.current + 1) % (r.windows + 1)
		if r.current == len(r.samples) {
			r.samples = append(r.samples, rateSample{})
		}
		r.samples[r.current] = rateSample{began: now}
	}
	s := &r.samples[r.current]
	s.sum, s.last = s.sum+amount, now
}

// PerSecond returns the rate, and the time that it was measured over.
func (r *Rate) PerSecond(now time.Time) (rate float64, over time.Duration) {
	oldest, sum := now, 0.0
	for i := range r.samples {
		s := &r.samples[i]
		if now.Sub(s.last) >= time.Duration(r.windows)*r.size {
			*s = rateSample{began: now, last: now}
		}
		sum += s.sum
		if s.began.Before(oldest) {
			oldest = s.began
		}
	}
	// A client that has just begun is measured as if the windows before had been empty.
	over = now.Sub(oldest)
	if full := int(over / r.size); full < r.windows-1 {
		over += time.Duration(r.windows-1-full) * r.size
	}
	over = max(over, time.Millisecond)
	return sum / over.Seconds(), over
}

// Delay returns how long nothing may be used until the rate is down to a limit; 0 if it isn't above. What is recorded alone, however
// much, makes a client wait: whoever has a longest delay in mind must cut it.
func (r *Rate) Delay(now time.Time, limit float64) time.Duration {
	rate, over := r.PerSecond(now)
	if rate <= limit {
		return 0
	}
	millis := math.Floor((rate-limit)/limit*float64(over.Milliseconds()) + 0.5)
	return time.Duration(min(millis, math.MaxInt32)) * time.Millisecond
}

// TokenBucket limits changes of topics and partitions (KIP-599). A client may make a change of any size as long as the bucket is not below
// zero, and then waits until it has filled up again. Unlike ratelimit.Limiter, it takes fractional rates and keeps its debt in tokens, as Kafka
// does, so a new quota also applies to existing debt.
type TokenBucket struct {
	tokens float64
	filled time.Time
}

// Take takes tokens out of a bucket that fills by a number in a second, and holds what comes in within a burst. With strict set, nothing is
// taken while the bucket is below zero. It returns how long to wait until it is not.
func (b *TokenBucket) Take(now time.Time, tokens, perSecond float64, burst time.Duration, strict bool) time.Duration {
	full := perSecond * burst.Seconds()
	if b.filled.IsZero() {
		b.tokens = full
	} else {
		b.tokens = min(full, b.tokens+perSecond*now.Sub(b.filled).Seconds())
	}
	b.filled = now
	if !strict || b.tokens >= 0 {
		b.tokens -= tokens
		if strict {
			return 0
		}
	}
	return time.Duration(math.Round(max(0, -b.tokens/perSecond)*1000)) * time.Millisecond
}
