package partition

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// throttle limits the bytes that replicas transfer while they are out of sync, so that a new replica leaves bandwidth
// for producers. As in Kafka, the topic's *.replication.throttled.replicas lists the replicas, and the broker's
// *.replication.throttled.rate is the limit.
//
// The burst is one second's worth of bytes. A transfer may exceed it, in which case the next one waits longer. Unlike
// in package ratelimit, a rate of 0 stops all transfers.
type throttle struct {
	mu      sync.Mutex
	rate    int64 // bytes per second; math.MaxInt64: unlimited
	limiter ratelimit.Limiter
}

const (
	throttleBurst   = time.Second
	minThrottleWait = time.Millisecond
	maxThrottleWait = time.Second // the caller then checks again, and so notices a new rate
)

// set changes the rate. A new rate cancels the debt, so that raising a rate that was too low takes effect immediately.
func (t *throttle) set(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if rate != t.rate {
		t.rate = rate
		t.limiter = ratelimit.Limiter{}
	}
}

// wait returns how long the caller must wait before it checks again, or 0 if the next transfer may start.
func (t *throttle) wait(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	debt := t.limiter.Debt(now)
	switch {
	case t.rate == 0 || debt >= maxThrottleWait:
		return maxThrottleWait
	case debt < 0:
		return 0
	}
	untilNextByte := debt + ratelimit.Cost(1, t.rate)
	return min(max(untilNextByte, minThrottleWait), maxThrottleWait)
}

// record charges transferred bytes to the limit.
func (t *throttle) record(n int, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limiter.Take(now, int64(n), t.rate, throttleBurst)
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
	incoming throttle // the bytes that this node's followers fetch
	outgoing throttle // the bytes that this node's leaders send to followers
}

// setThrottles applies the currently configured rates.
func (m *Manager) setThrottles() {
	m.throttles.incoming.set(throttleRate(m.config, "follower.replication.throttled.rate"))
	m.throttles.outgoing.set(throttleRate(m.config, "leader.replication.throttled.rate"))
	m.moveThrottle.set(throttleRate(m.config, "replica.alter.log.dirs.io.max.bytes.per.second"))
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
		if p, b, ok := parseReplicaPair(pair); ok {
			named[replicaName{kafkaproto.PartitionID(p), b}] = true
		}
	}
	return replicaNames{named: named}
}

func parseReplicaPair(s string) (partition, broker int32, ok bool) {
	left, right, _ := strings.Cut(s, ":")
	p, err := strconv.ParseInt(left, 10, 32)
	b, also := strconv.ParseInt(right, 10, 32)
	return int32(p), int32(b), err == nil && also == nil
}

func (r replicaNames) has(p kafkaproto.PartitionID, broker int32) bool {
	return r.all || r.named[replicaName{p, broker}]
}

// throttleWait returns how long this follower must wait before its next fetch; 0 if it is not throttled.
func (f *followerState) throttleWait(now time.Time) time.Duration {
	if !f.throttled() {
		return 0
	}
	return f.p.manager.throttles.incoming.wait(now)
}

// throttled reports whether this follower is in the topic's list of throttled replicas and lacks committed records.
func (f *followerState) throttled() bool {
	p := f.p
	if !p.topic.Load().throttledIn.has(p.id.Partition, p.manager.nodeID) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return f.machine.Behind()
}

// throttleFollower applies the leader's throttle to a follower's fetch. throttled reports whether the bytes that it
// reads are charged to the limit, and wait whether it may read nothing now.
func (p *Partition) throttleFollower(r *ReadRequest) (wait, throttled bool) {
	if !p.topic.Load().throttledOut.has(p.id.Partition, p.manager.nodeID) {
		return false, false
	}
	p.mu.Lock()
	inSync := p.isrState != nil && slices.Contains(p.isrState.isr.Members(), r.ReplicaID)
	awaited := p.handover != nil // a handover waits for the replica that completes a reassignment
	p.mu.Unlock()
	if inSync || awaited {
		return false, false
	}
	return p.manager.throttles.outgoing.wait(p.manager.now()) > 0, true
}
