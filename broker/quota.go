package broker

// Client quotas and throttling (KIP-13, KIP-124, KIP-219, KIP-599).
//
// A client over its quota gets an immediate response with throttle_time_ms. Its connection is then muted for that time,
// which also throttles clients that ignore the field. Quotas apply per broker, as in Kafka.
//
//   - producer_byte_rate counts the bytes of Produce requests.
//   - consumer_byte_rate counts the bytes of Fetch responses. Above the quota the response is empty, and the fetch
//     session is unchanged.
//   - request_percentage counts the time spent in handlers. A response is throttled for the time that earlier requests
//     used.
//   - controller_mutation_rate counts created and deleted partitions. It is a token bucket, which admits a change of
//     any size as long as it is not empty. When it is empty, newer clients get THROTTLING_QUOTA_EXCEEDED, and older
//     ones are throttled.

import (
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// quotaUsage measures the usage of those clients that have a quota. Only clients that share a quota share a lock.
type quotaUsage struct {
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

func newQuotaUsage(windows int, size time.Duration) *quotaUsage {
	return &quotaUsage{windows: windows, size: size}
}

// maxMeasured limits the number of measurements. With a default quota for client ids, every request could create a new
// one.
const maxMeasured = 32768

// lock returns a client's measurement, which the caller must unlock. Long client ids are hashed. Beyond maxMeasured, all
// new client ids of a user share one measurement.
func (q *quotaUsage) lock(key sharedQuota, user string, now time.Time) *measurement {
	q.sweep(now)
	if id := &key.entity.ClientID.Name; len(*id) > maxNameBytes {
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
func (q *quotaUsage) sweep(now time.Time) {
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

// quotaLimit returns the client's quota of one type, and the key under which it is measured. The limit is 0 if there is
// no quota. Cluster nodes never have one.
func (r *request) quotaLimit(kind security.QuotaKind) (limit float64, shared sharedQuota) {
	all := r.conn.s.quorum.Image().Quotas()
	if !all.Any(kind) || r.principal.Type == nodes.PrincipalType {
		return 0, shared
	}
	limit, entity := all.For(kind, r.principal.Name, textOf(r.header.ClientID))
	return limit, sharedQuota{kind, entity}
}

// measure calls count, under its lock, with the client's measured rate, and returns the resulting throttle time. It
// returns 0 if the client has no such quota.
func (r *request) measure(kind security.QuotaKind, count func(rate *security.Rate, now time.Time, limit float64) time.Duration) time.Duration {
	limit, shared := r.quotaLimit(kind)
	if limit == 0 {
		return 0
	}
	now := r.conn.s.env.Clock.Now()
	m := r.conn.s.quotas.lock(shared, r.principal.Name, now)
	defer m.mu.Unlock()
	return count(m.rate, now, limit)
}

// recordUsage adds amount to the client's usage, and returns the throttle time.
func (r *request) recordUsage(kind security.QuotaKind, amount float64) time.Duration {
	return r.measure(kind, func(rate *security.Rate, now time.Time, limit float64) time.Duration {
		rate.Add(now, amount)
		return rate.Delay(now, limit)
	})
}

// recordUnlessExceeded is like recordUsage, but takes the amount back if it exceeds the quota, because the client will
// not receive the data.
func (r *request) recordUnlessExceeded(kind security.QuotaKind, amount float64) time.Duration {
	return r.measure(kind, func(rate *security.Rate, now time.Time, limit float64) time.Duration {
		rate.Add(now, amount)
		delay := rate.Delay(now, limit)
		if delay > 0 {
			rate.Add(now, -amount)
		}
		return delay
	})
}

// recordTime adds a handler's run time to the request_percentage usage.
func (r *request) recordTime(took time.Duration) {
	r.recordUsage(security.RequestPercentage, took.Seconds()*100)
}

// timeDelay returns the throttle time for request_percentage, which is at most one quota window.
func (r *request) timeDelay() time.Duration {
	return r.measure(security.RequestPercentage, func(rate *security.Rate, now time.Time, limit float64) time.Duration {
		return min(rate.Delay(now, limit), r.conn.s.quotas.size)
	})
}

// throttle mutes the connection for the longer of delay and the request_percentage throttle time. It returns the value
// for throttle_time_ms.
func (r *request) throttle(delay time.Duration) int32 {
	if delay = max(delay, r.timeDelay()); delay <= 0 {
		return 0
	}
	r.conn.mute(delay)
	return int32(delay.Milliseconds())
}

// limitsFetches reports whether any quota exists that can throttle a fetch.
func (s *Server) limitsFetches() bool {
	all := s.quorum.Image().Quotas()
	return all.Any(security.ConsumerByteRate) || all.Any(security.RequestPercentage)
}

// fetchLimit lowers maxBytes to the amount that the client's quota allows over all windows. A larger response would
// always be throttled.
func (r *request) fetchLimit(maxBytes int) int {
	if limit, _ := r.quotaLimit(security.ConsumerByteRate); limit > 0 {
		q := r.conn.s.quotas
		maxBytes = int(min(float64(maxBytes), limit*float64(q.windows-1)*q.size.Seconds()))
	}
	return maxBytes
}

// setThrottle calls throttle, and stores the result in a kmsg response.
func (r *request) setThrottle(resp kmsg.Response) {
	if t, ok := resp.(kmsg.SetThrottleResponse); ok {
		if millis := r.throttle(r.throttleTime); millis > 0 {
			t.SetThrottle(millis)
		}
	}
}

// recordMutations charges partitions that are about to be created or deleted to the client's controller_mutation_rate.
// If the bucket is empty, requests of version strictSince or later are rejected, and older ones are throttled.
func (r *request) recordMutations(partitions int, strictSince int16) error {
	limit, shared := r.quotaLimit(security.ControllerMutationRate)
	if limit == 0 || partitions <= 0 {
		return nil
	}
	q, now, strict := r.conn.s.quotas, r.conn.s.env.Clock.Now(), r.header.Version >= strictSince
	m := q.lock(shared, r.principal.Name, now)
	defer m.mu.Unlock()
	delay := m.bucket.Take(now, float64(partitions), limit, time.Duration(q.windows)*q.size, strict)
	if r.throttleTime = max(r.throttleTime, delay); strict && delay > 0 {
		return kafkaproto.ErrThrottlingQuotaExceeded
	}
	return nil
}

// mute stops reading from the connection for at least d.
func (c *conn) mute(d time.Duration) {
	until := c.instant().Add(d)
	for was := c.mutedUntil.Load(); was < until && !c.mutedUntil.CompareAndSwap(was, until); was = c.mutedUntil.Load() {
	}
}

// awaitUnmuted writes the responses that are ready, and then blocks the reader while the connection is muted. It
// returns false if the connection is closed or drained before the throttle time has passed.
//
// For one quota window after that, requests are not pipelined but handled one at a time, as Kafka always does. Each
// request then serves its own throttle time. With several in flight, the times would overlap and only the longest would
// take effect.
func (c *conn) awaitUnmuted() bool {
	until := c.mutedUntil.Load()
	if until == 0 {
		return true
	}
	c.readingSince.Store(0) // this wait must not count as a client stall
	if c.instant().Sub(until) < c.s.quotas.size {
		c.awaitWriter()
	}
	left := c.mutedUntil.Load().Sub(c.instant())
	if left <= 0 {
		return true
	}
	c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()
	env.WaitAtMost(c.s.env.Clock, &c.changed, left, func() bool { return c.closed || c.draining })
	c.lastActive.Store(c.instant()) // throttled time is not idle time
	return !c.closed && !c.draining
}
