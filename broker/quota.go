package broker

// Client quotas and throttling (KIP-13, KIP-124, KIP-219, KIP-599).
//
// A client over its quota gets an immediate response with throttle_time_ms. Its connection is then muted for that time,
// which also throttles clients that ignore the field. Quotas apply per broker, as in Kafka. Package clientquota measures
// the usage.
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
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientquota"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// quota returns the client's quota of one type. Cluster nodes never have one.
func (r *request) quota(kind security.QuotaKind) clientquota.Quota {
	all := r.conn.s.quorum.Image().Quotas()
	if !all.Any(kind) || r.principal.Type == nodes.PrincipalType {
		return clientquota.Quota{}
	}
	limit, entity := all.For(kind, r.principal.Name, textOf(r.header.ClientID))
	return clientquota.Quota{Kind: kind, Limit: limit, Entity: entity, User: r.principal.Name}
}

// recordUsage adds amount to the client's usage, and returns the throttle time.
func (r *request) recordUsage(kind security.QuotaKind, amount float64) time.Duration {
	return r.conn.s.quotas.Record(r.quota(kind), amount)
}

// recordTime adds a handler's run time to the request_percentage usage.
func (r *request) recordTime(took time.Duration) {
	r.recordUsage(security.RequestPercentage, took.Seconds()*100)
}

// timeDelay returns the throttle time for request_percentage, which is at most one quota window.
func (r *request) timeDelay() time.Duration {
	q := r.conn.s.quotas
	return min(q.Delay(r.quota(security.RequestPercentage)), q.Window())
}

// throttle mutes the connection for the longer of delay and the request_percentage throttle time. It returns the value
// for throttle_time_ms.
func (r *request) throttle(delay time.Duration) int32 {
	timeDelay := r.timeDelay()
	switch {
	case timeDelay > max(delay, 0):
		delay = timeDelay
		r.muteFor(security.RequestPercentage, delay)
	case delay > 0:
		r.muteFor(volumeQuota(kmsg.Key(r.header.Key)), delay)
	default:
		return 0
	}
	return int32(delay.Milliseconds())
}

// volumeQuota returns the quota other than request_percentage that can throttle an API.
func volumeQuota(key kmsg.Key) security.QuotaKind {
	switch key {
	case kmsg.Produce:
		return security.ProducerByteRate
	case kmsg.Fetch, kmsg.ShareFetch:
		return security.ConsumerByteRate
	}
	return security.ControllerMutationRate
}

// limitsFetches reports whether any quota exists that can throttle a fetch.
func (s *Server) limitsFetches() bool {
	all := s.quorum.Image().Quotas()
	return all.Any(security.ConsumerByteRate) || all.Any(security.RequestPercentage)
}

// fetchLimit lowers maxBytes to the amount that the client's quota allows.
func (r *request) fetchLimit(maxBytes int) int {
	return r.conn.s.quotas.Clamp(r.quota(security.ConsumerByteRate), maxBytes)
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
	if partitions <= 0 {
		return nil
	}
	strict := r.header.Version >= strictSince
	delay := r.conn.s.quotas.TakeTokens(r.quota(security.ControllerMutationRate), partitions, strict)
	r.throttleTime = max(r.throttleTime, delay)
	if strict && delay > 0 {
		return kafkaproto.ErrThrottlingQuotaExceeded
	}
	return nil
}

// mute stops reading from the connection for at least d. It returns by how much that extends the connection's pause.
func (c *conn) mute(d time.Duration) time.Duration {
	until := c.instant().Add(d)
	for was := c.mutedUntil.Load(); was < until; was = c.mutedUntil.Load() {
		swapped := c.mutedUntil.CompareAndSwap(was, until)
		if swapped {
			return min(until.Sub(was), d)
		}
	}
	return 0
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
	if c.instant().Sub(until) < c.s.quotas.Window() {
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
