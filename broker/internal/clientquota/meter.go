// Package clientquota measures the usage of client quotas, and computes throttle times (KIP-13, KIP-124, KIP-599). Its
// memory is bounded, however many client ids it sees.
//
// It neither selects a client's quota, which package security does, nor delays anything. Package broker records each
// request in a Meter, and mutes the connection for the time that the Meter returns.
package clientquota

import (
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

// Quota is the quota of one type that applies to a client. The zero value is unlimited, and is not measured.
type Quota struct {
	Kind   security.QuotaKind
	Limit  float64              // per second
	Entity security.QuotaEntity // the clients that share the quota
	User   string               // the client's principal name
}

// Meter measures the usage of those clients that have a quota. Only clients that share a quota share a lock.
type Meter struct {
	clock   env.Clock
	windows int           // quota.window.num
	size    time.Duration // quota.window.size.seconds

	measurements sync.Map // from sharedQuota to *measurement
	count        atomic.Int64
	swept        atomic.Pointer[time.Time]
}

// sharedQuota identifies one measurement: a quota type, and the entity (user, client id or both) whose connections
// share it.
type sharedQuota struct {
	kind   security.QuotaKind
	entity security.QuotaEntity
}

// measurement is the usage of one quota. controller_mutation_rate uses bucket, and the other types use rate.
type measurement struct {
	mu      sync.Mutex
	rate    *security.Rate
	bucket  security.TokenBucket
	last    time.Time
	removed bool
}

// usageExpiry is the idle time after which a client's measurements are removed, as in Kafka.
const usageExpiry = time.Hour

// NewMeter returns a Meter that measures over a number of windows of the given size.
func NewMeter(clock env.Clock, windows int, size time.Duration) *Meter {
	return &Meter{clock: clock, windows: windows, size: size}
}

// Window returns the size of one window.
func (q *Meter) Window() time.Duration { return q.size }

// Record adds amount to a client's usage, and returns the throttle time.
func (q *Meter) Record(quota Quota, amount float64) time.Duration {
	return q.measure(quota, func(m *measurement, now time.Time) time.Duration {
		m.rate.Add(now, amount)
		return m.rate.Delay(now, quota.Limit)
	})
}

// RecordUnlessExceeded is like Record, but takes the amount back if it exceeds the quota, because the client will not
// receive the data.
func (q *Meter) RecordUnlessExceeded(quota Quota, amount float64) time.Duration {
	return q.measure(quota, func(m *measurement, now time.Time) time.Duration {
		m.rate.Add(now, amount)
		delay := m.rate.Delay(now, quota.Limit)
		if delay > 0 {
			m.rate.Add(now, -amount)
		}
		return delay
	})
}

// Delay returns the throttle time for the usage so far.
func (q *Meter) Delay(quota Quota) time.Duration {
	return q.measure(quota, func(m *measurement, now time.Time) time.Duration { return m.rate.Delay(now, quota.Limit) })
}

// TakeTokens takes tokens from a client's bucket, and returns the throttle time. If strict is set, a positive time means
// that the bucket was empty, and that nothing was taken.
func (q *Meter) TakeTokens(quota Quota, tokens int, strict bool) time.Duration {
	return q.measure(quota, func(m *measurement, now time.Time) time.Duration {
		return m.bucket.Take(now, float64(tokens), quota.Limit, time.Duration(q.windows)*q.size, strict)
	})
}

// Clamp lowers amount to what the quota allows over all windows. A larger amount would always be throttled.
func (q *Meter) Clamp(quota Quota, amount int) int {
	if quota.Limit <= 0 {
		return amount
	}
	return int(min(float64(amount), quota.Limit*float64(q.windows-1)*q.size.Seconds()))
}

// measure calls count with the client's locked measurement, and returns its result. It returns 0 if there is no limit.
func (q *Meter) measure(quota Quota, count func(m *measurement, now time.Time) time.Duration) time.Duration {
	if quota.Limit == 0 {
		return 0
	}
	now := q.clock.Now()
	m := q.lock(sharedQuota{quota.Kind, quota.Entity}, quota.User, now)
	defer m.mu.Unlock()
	return count(m, now)
}

// maxClientIDBytes is the longest client id that is stored as it is.
const maxClientIDBytes = 255

// maxMeasured limits the number of measurements. With a default quota for client ids, every request could create a new
// one.
const maxMeasured = 32768

// lock returns a client's measurement, which the caller must unlock. Long client ids are hashed. Beyond maxMeasured, all
// new client ids of a user share one measurement.
func (q *Meter) lock(key sharedQuota, user string, now time.Time) *measurement {
	q.sweep(now)
	if id := &key.entity.ClientID.Name; len(*id) > maxClientIDBytes {
		digest := sha256.Sum256([]byte(*id))
		*id = string(digest[:])
	}
	for {
		found, ok := q.measurements.Load(key)
		if !ok && q.count.Load() >= maxMeasured {
			key.entity = security.QuotaEntity{User: security.Named(user)}
			found, ok = q.measurements.Load(key)
		}
		if !ok {
			if found, ok = q.measurements.LoadOrStore(key, &measurement{rate: security.NewRate(q.windows, q.size), last: now}); !ok {
				q.count.Add(1)
			}
		}
		m := found.(*measurement)
		m.mu.Lock()
		if !m.removed {
			m.last = now
			return m
		}
		m.mu.Unlock()
	}
}

// sweep periodically removes idle measurements, and does so sooner once there are maxMeasured of them.
func (q *Meter) sweep(now time.Time) {
	maxIdle := usageExpiry
	if q.count.Load() >= maxMeasured {
		maxIdle = 2 * time.Duration(q.windows) * q.size
	}
	if last := q.swept.Load(); last != nil && now.Sub(*last) < maxIdle/10 || !q.swept.CompareAndSwap(last, new(now)) {
		return
	}
	for key, found := range q.measurements.Range {
		m := found.(*measurement)
		m.mu.Lock()
		if !m.removed && now.Sub(m.last) > maxIdle {
			m.removed = true
			q.measurements.Delete(key)
			q.count.Add(-1)
		}
		m.mu.Unlock()
	}
}
