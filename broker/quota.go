package broker

// Client quotas and throttling (KIP-13, KIP-124, KIP-219, KIP-599).
//
// A client over its quota gets an immediate response with throttle_time_ms. Its connection is then muted for that time, which also
// throttles clients that ignore the field. Quotas apply per broker, as in Kafka.
//
//   - producer_byte_rate counts the bytes of Produce requests.
//   - consumer_byte_rate counts the bytes of Fetch responses. Above the quota the response is empty, and the session stays as it is.
//   - request_percentage counts the time that handlers take. A response is throttled for the time used before it.
//   - controller_mutation_rate counts partitions that are created or deleted. It is a token bucket: one change of any size passes as long
//     as the bucket isn't empty. Newer clients are refused then (THROTTLING_QUOTA_EXCEEDED), older ones have to wait.

import (
	"crypto/sha256"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// quotaUse measures what clients use. Only those with a quota are measured.
type quotaUse struct {
	windows int           // quota.window.num
	size    time.Duration // quota.window.size.seconds

	mu      sync.Mutex
	rates   map[sharedQuota]*usedRate
	buckets map[sharedQuota]*usedBucket
	swept   time.Time
}

// sharedQuota is a quota, with the user and client id that share it.
type sharedQuota struct {
	kind security.QuotaKind
	who  security.QuotaEntity
}

type usedRate struct {
	*security.Rate
	last time.Time
}

type usedBucket struct {
	security.TokenBucket
	last time.Time
}

// forgetUse is after which time a client that used nothing is forgotten, as in Kafka.
const forgetUse = time.Hour

func newQuotaUse(windows int, size time.Duration) *quotaUse {
	return &quotaUse{windows: windows, size: size, rates: map[sharedQuota]*usedRate{}, buckets: map[sharedQuota]*usedBucket{}}
}

// maxMeasured limits the measurements. Under a default quota for client ids, every request can begin one.
const maxMeasured = 32768

// bound returns the key under which a client is measured. Beyond maxMeasured, a user's new client ids share one. mu is held.
func (q *quotaUse) bound(key sharedQuota, user string, now time.Time) sharedQuota {
	q.sweep(now)
	if id := &key.who.ClientID.Name; len(*id) > longName {
		sum := sha256.Sum256([]byte(*id))
		*id = string(sum[:])
	}
	if len(q.rates)+len(q.buckets) >= maxMeasured && q.rates[key] == nil && q.buckets[key] == nil {
		key.who = security.QuotaEntity{User: security.Named(user)}
	}
	return key
}

// rate finds or makes what measures a quota. mu is held.
func (q *quotaUse) rate(key sharedQuota, now time.Time) *usedRate {
	r := q.rates[key]
	if r == nil {
		r = &usedRate{Rate: security.NewRate(q.windows, q.size)}
		q.rates[key] = r
	}
	r.last = now
	return r
}

// sweep forgets who has used nothing for long, now and then. mu is held.
func (q *quotaUse) sweep(now time.Time) {
	maxIdle := forgetUse
	if len(q.rates)+len(q.buckets) >= maxMeasured {
		maxIdle = 2 * time.Duration(q.windows) * q.size
	}
	if now.Sub(q.swept) < maxIdle/10 {
		return
	}
	q.swept = now
	for key, r := range q.rates {
		if now.Sub(r.last) > maxIdle {
			delete(q.rates, key)
		}
	}
	for key, b := range q.buckets {
		if now.Sub(b.last) > maxIdle {
			delete(q.buckets, key)
		}
	}
}

// limit returns the request's quota of a kind, and who shares it; 0 if there is none. Nodes of the cluster have none.
func (r *request) limit(kind security.QuotaKind) (limit float64, shared sharedQuota) {
	all := r.conn.s.quorum.Image().Quotas()
	if !all.Any(kind) || r.principal.Type == nodes.PrincipalType {
		return 0, shared
	}
	limit, who := all.For(kind, r.principal.Name, textOf(r.header.ClientID))
	return limit, sharedQuota{kind, who}
}

// measure calls count with the rate that a quota is measured by, and returns the wait that it finds; 0 if the client has no such quota.
func (r *request) measure(kind security.QuotaKind, count func(rate *usedRate, now time.Time, limit float64) time.Duration) time.Duration {
	limit, shared := r.limit(kind)
	if limit == 0 {
		return 0
	}
	q, now := r.conn.s.quotas, r.conn.s.env.Clock.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	return count(q.rate(q.bound(shared, r.principal.Name, now), now), now, limit)
}

// use counts what a request has used of a quota, and returns how long the client has to wait.
func (r *request) use(kind security.QuotaKind, amount float64) time.Duration {
	return r.measure(kind, func(rate *usedRate, now time.Time, limit float64) time.Duration {
		rate.Add(now, amount)
		return rate.Delay(now, limit)
	})
}

// useUnlessAbove is use, but what would bring a client above its quota is not counted: the client does not get it.
func (r *request) useUnlessAbove(kind security.QuotaKind, amount float64) time.Duration {
	return r.measure(kind, func(rate *usedRate, now time.Time, limit float64) time.Duration {
		rate.Add(now, amount)
		delay := rate.Delay(now, limit)
		if delay > 0 {
			rate.Add(now, -amount)
		}
		return delay
	})
}

// useTime counts the time that a handler took.
func (r *request) useTime(took time.Duration) { r.use(security.RequestPercentage, took.Seconds()*100) }

// timeDelay returns how long the client has to wait for the time that its requests have taken: a window at most.
func (r *request) timeDelay() time.Duration {
	return r.measure(security.RequestPercentage, func(rate *usedRate, now time.Time, limit float64) time.Duration {
		return min(rate.Delay(now, limit), r.conn.s.quotas.size)
	})
}

// throttle returns the milliseconds for an answer, and has nothing read from the connection for that time. delay is what other quotas ask
// for.
func (r *request) throttle(delay time.Duration) int32 {
	if delay = max(delay, r.timeDelay()); delay <= 0 {
		return 0
	}
	r.conn.mute(delay)
	return int32(delay.Milliseconds())
}

// limitsFetches tells whether an answer to Fetch may have to be left empty.
func (s *Server) limitsFetches() bool {
	all := s.quorum.Image().Quotas()
	return all.Any(security.ConsumerByteRate) || all.Any(security.RequestPercentage)
}

// fetchLimit returns how many bytes the client can ever be given in one answer: what its quota allows over all windows.
func (r *request) fetchLimit(most int) int {
	if limit, _ := r.limit(security.ConsumerByteRate); limit > 0 {
		q := r.conn.s.quotas
		most = int(min(float64(most), limit*float64(q.windows-1)*q.size.Seconds()))
	}
	return most
}

// setThrottle is throttle for an answer that kmsg encodes.
func (r *request) setThrottle(resp kmsg.Response) {
	if t, ok := resp.(kmsg.SetThrottleResponse); ok {
		if millis := r.throttle(r.delay); millis > 0 {
			t.SetThrottle(millis)
		}
	}
}

// change takes partitions that are to be created or deleted out of the client's bucket. From version strictSince on an empty bucket refuses
// them; else the answer makes the client wait.
func (r *request) change(partitions int, strictSince int16) error {
	limit, shared := r.limit(security.ControllerMutationRate)
	if limit == 0 || partitions <= 0 {
		return nil
	}
	q, now, strict := r.conn.s.quotas, r.conn.s.env.Clock.Now(), r.header.Version >= strictSince
	q.mu.Lock()
	defer q.mu.Unlock()
	shared = q.bound(shared, r.principal.Name, now)
	b := q.buckets[shared]
	if b == nil {
		b = &usedBucket{}
		q.buckets[shared] = b
	}
	b.last = now
	delay := b.Take(now, float64(partitions), limit, time.Duration(q.windows)*q.size, strict)
	if r.delay = max(r.delay, delay); strict && delay > 0 {
		return kafkaproto.ErrThrottlingQuotaExceeded
	}
	return nil
}

// mute stops reading from the connection for a time.
func (c *conn) mute(d time.Duration) {
	until := c.s.env.Clock.Now().Add(d).UnixNano()
	for was := c.mutedUntil.Load(); was < until && !c.mutedUntil.CompareAndSwap(was, until); was = c.mutedUntil.Load() {
	}
}

// awaitUnmuted blocks the reader while the connection is muted. It writes the answers that are ready before.
//
// For a while after that, the client's requests are taken one by one, as Kafka always does. Each then has its own wait; of several that are under way
// only the longest one would count.
func (c *conn) awaitUnmuted() {
	until := c.mutedUntil.Load()
	if until == 0 {
		return
	}
	if c.s.env.Clock.Now().UnixNano()-until < int64(c.s.quotas.size) {
		c.awaitWriter()
	}
	left := time.Duration(c.mutedUntil.Load() - c.s.env.Clock.Now().UnixNano())
	if left <= 0 {
		return
	}
	c.flush()
	c.mu.Lock()
	defer c.mu.Unlock()
	env.WaitAtMost(c.s.env.Clock, &c.changed, left, func() bool { return c.closed || c.draining })
	c.active.Store(c.s.env.Clock.Now().UnixNano()) // it was not idle
}
