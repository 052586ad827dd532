package partition

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/kafkaproto"
)

// throttle limits the bytes that replicas transfer while they are not in sync, so that a new replica leaves bandwidth for producers. As in
// Kafka, the topic's *.replication.throttled.replicas names the replicas, and the broker's *.replication.throttled.rate is the limit.
//
// It is a token bucket with room for the bytes of one second. A transfer may take more than the bucket has; the next one then waits longer.
type throttle struct {
	mu   sync.Mutex
	rate float64 // bytes a second; +Inf: no limit
	left float64
	last time.Time
}

func (t *throttle) set(rate int64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := float64(rate)
	if rate == math.MaxInt64 {
		r = math.Inf(1)
	}
	if r != t.rate {
		t.rate, t.left, t.last = r, r, now
	}
}

// wait returns how long the next transfer has to wait; 0: it may start. At a rate of 0 it returns one second, and the caller asks again, so
// that it notices a new rate.
func (t *throttle) wait(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refill(now)
	switch {
	case t.left > 0 || math.IsInf(t.rate, 1):
		return 0
	case t.rate == 0:
		return time.Second
	}
	return min(max(time.Duration((1-t.left)/t.rate*float64(time.Second)), time.Millisecond), time.Second)
}

// took counts bytes that were transferred.
func (t *throttle) took(n int, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !math.IsInf(t.rate, 1) {
		t.refill(now)
		t.left -= float64(n)
	}
}

func (t *throttle) refill(now time.Time) {
	if d := now.Sub(t.last); d > 0 && !math.IsInf(t.rate, 1) {
		t.left = min(t.left+t.rate*d.Seconds(), t.rate)
	}
	t.last = now
}

// throttleRate reads one of the rates. They exist as dynamic configs only.
func throttleRate(c *config.Config, name string) int64 {
	d := c.Dynamic()
	for _, set := range []map[string]string{d.Broker, d.Cluster} {
		if v, ok := set[name]; ok {
			if n, err := strconv.ParseInt(v, 10, 64); err == nil && n >= 0 {
				return n
			}
		}
	}
	return math.MaxInt64
}

// replicationThrottles limit the traffic of throttled replicas.
type replicationThrottles struct {
	incoming throttle // what the replicas of this node fetch
	outgoing throttle // what followers read from this node
}

// setThrottles applies the rates that are configured now.
func (m *Manager) setThrottles() {
	now := m.now()
	m.throttles.incoming.set(throttleRate(m.config, "follower.replication.throttled.rate"), now)
	m.throttles.outgoing.set(throttleRate(m.config, "leader.replication.throttled.rate"), now)
	m.moving.set(throttleRate(m.config, "replica.alter.log.dirs.io.max.bytes.per.second"), now)
}

// replicaNames is a set of replicas, from a list of partition:broker pairs or "*".
type replicaNames struct {
	all   bool
	named map[replicaName]bool
}

type replicaName struct {
	partition kafkaproto.PartitionID
	broker    int32
}

func newReplicaNames(list []string) replicaNames {
	if slices.Contains(list, "*") {
		return replicaNames{all: true}
	}
	named := make(map[replicaName]bool, len(list))
	for _, pair := range list {
		if p, b, ok := cutPair(pair); ok {
			named[replicaName{kafkaproto.PartitionID(p), b}] = true
		}
	}
	return replicaNames{named: named}
}

func cutPair(s string) (partition, broker int32, ok bool) {
	left, right, _ := strings.Cut(s, ":")
	p, err := strconv.ParseInt(left, 10, 32)
	b, also := strconv.ParseInt(right, 10, 32)
	return int32(p), int32(b), err == nil && also == nil
}

func (r replicaNames) has(p kafkaproto.PartitionID, broker int32) bool {
	return r.all || r.named[replicaName{p, broker}]
}

// throttleWait returns how long this follower must wait before its next fetch; 0 if it is not throttled.
func (f *following) throttleWait(now time.Time) time.Duration {
	if !f.throttled() {
		return 0
	}
	return f.p.manager.throttles.incoming.wait(now)
}

// throttled returns whether this follower is named in the topic's list, and lacks committed records.
func (f *following) throttled() bool {
	p := f.p
	if !p.topic.Load().throttledIn.has(p.id.Partition, p.manager.nodeID) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return f.f.Behind()
}

// throttleFollower returns whether a follower is throttled, which means that the bytes it reads count for the limit, and whether it must wait
// and may read nothing now.
func (p *Partition) throttleFollower(r *ReadRequest) (wait, throttled bool) {
	if !p.topic.Load().throttledOut.has(p.id.Partition, p.manager.nodeID) {
		return false, false
	}
	p.mu.Lock()
	inSync := p.insync != nil && slices.Contains(p.insync.isr.Members(), r.ReplicaID)
	p.mu.Unlock()
	if inSync {
		return false, false
	}
	return p.manager.throttles.outgoing.wait(p.manager.now()) > 0, true
}
