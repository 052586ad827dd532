package partition

// Delayed topics (delivery.delay.ms).
//
// The due offset is the base offset of the first batch that is younger than the delay. For consumers, it replaces the
// high watermark and caps the last stable offset, both in reads and in ListOffsets. A delayed partition therefore looks
// like an ordinary one whose records arrive later.
//
// The due offset is derived from the timestamps in the log and the local clock, so nothing is stored or replicated. A
// replica caches it together with the time at which it next advances, and searches the time index only after that time.
// The search sets a timer, which fires the waiters. Their reads trigger the next search, so a partition without readers
// does no work.

import (
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// maxCleanupGrace bounds the time that consumers get to read a due record before retention or compaction may remove it.
const maxCleanupGrace = 5 * time.Minute

// minAge returns how long the topic's records are exempt from retention and compaction. It is 0 without a delay.
func (t *topicSettings) minAge() time.Duration { return t.delay + min(t.delay, maxCleanupGrace) }

// dueTime adds the delay to a timestamp, unless that is unknown.
func (t *topicSettings) dueTime(appended kafkaproto.Timestamp) kafkaproto.Timestamp {
	if appended < 0 {
		return appended
	}
	return appended + kafkaproto.Timestamp(t.delay.Milliseconds())
}

// DeliveryGate filters the reads of consumers, and withholds the records that are not yet due.
type DeliveryGate struct {
	p     *Partition
	cache *dueCache // guarded by p.mu; nil unless the topic is delayed
}

// duePosition is a due offset, and the time at which it next advances.
type duePosition struct {
	offset kafkaproto.Offset
	next   kafkaproto.Timestamp // when the batch at offset is due; 0 if no waiting batch is known
	// follower is set if the search was a follower's, and so ignored the records that are only in tiered storage.
	follower bool
}

// dueCache is a replica's due offset for one delay and one role.
type dueCache struct {
	delay time.Duration

	mu sync.Mutex // held during a search; locked before Partition.mu
	duePosition

	// Partition.mu guards timer and wakeAt, so that a change of role never waits for a search.
	timer  env.Timer
	wakeAt kafkaproto.Timestamp // 0: the timer is not set
}

// Delayed reports whether the topic has a delivery delay.
func (g *DeliveryGate) Delayed() bool { return g.p.topic.Load().delay > 0 }

// due returns the due offset, which is at most high. With an error, the offset is a lower bound. After
// remotelog.ErrLoading, the waiters fire when the search can continue.
func (g *DeliveryGate) due(high kafkaproto.Offset) (duePosition, error) {
	p := g.p
	delay := p.topic.Load().delay
	if delay == 0 {
		return duePosition{offset: high}, nil
	}
	p.mu.Lock()
	if g.cache == nil || g.cache.delay != delay || g.cache.follower == p.leading {
		g.reset()
		g.cache = &dueCache{delay: delay, duePosition: duePosition{follower: !p.leading}}
	}
	c := g.cache
	p.mu.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.advance(p, high)
	if c.next != 0 && c.offset < high {
		c.setTimer(p)
	}
	return duePosition{min(c.offset, high), c.next, c.follower}, err
}

// reset discards the cached due offset. A pending timer fires now, so that its waiters set a new one. p.mu is held.
func (g *DeliveryGate) reset() {
	if c := g.cache; c != nil && c.wakeAt != 0 {
		c.timer.Reset(0)
	}
	g.cache = nil
}

// advance moves the due offset past the batches that have become due.
func (c *dueCache) advance(p *Partition, high kafkaproto.Offset) error {
	l := p.log()
	ends := l.Ends()
	if c.offset < ends.Start {
		c.offset = ends.Start
		c.next = 0
	}
	high = min(high, ends.Written)
	now := kafkaproto.Timestamp(p.manager.now().UnixMilli())
	if c.offset >= high || now < c.next {
		return nil
	}
	c.next = 0
	q := log.YoungBatches(c.offset, high, now, c.delay)
	if c.offset < ends.Local && !c.follower { // a follower serves only local records
		if err := c.advanceTiered(p, q, ends.Local); err != nil || c.next != 0 {
			return err
		}
	}
	young, ok, err := q.First(l)
	switch {
	case p.log() != l || l.Ends().Local != ends.Local: // the search may have missed batches that left this disk
		return c.advance(p, high)
	case err != nil:
		return err
	case ok:
		c.stopAt(young)
	default:
		c.offset = high
	}
	return nil
}

// advanceTiered searches the records below the local log start offset. If the first local batch is due, all earlier ones are too, so the
// usual case does not depend on the object store.
func (c *dueCache) advanceTiered(p *Partition, q log.BatchSearch, local kafkaproto.Offset) error {
	var hasAppendTime bool
	first, ok, err := log.BatchSearch{UpTo: q.UpTo, Match: func(b kafkaproto.Batch) bool {
		hasAppendTime = b.IsControl() || b.TimestampType() == kafkaproto.LogAppendTime
		return true
	}}.First(p.log())
	if err == nil && ok && hasAppendTime && first.Timestamp < q.Since {
		return nil
	}
	t := p.tiering.Load()
	if t == nil {
		return errNoStore
	}
	q.UpTo = min(q.UpTo, local)
	young, ok, err := t.lead.FindBatch(&q)
	c.offset = q.From
	if ok {
		c.stopAt(young)
	}
	return err
}

// stopAt records the first batch that is not due. Its timestamp was rounded down, so it waits one more millisecond.
func (c *dueCache) stopAt(young log.TimestampOffset) {
	c.offset = young.Offset
	c.next = young.Timestamp + kafkaproto.Timestamp(c.delay.Milliseconds()) + 1
}

// setTimer makes the waiters fire when the next batch is due. If the timer is still set for another batch, they have
// missed an advance of the due offset, so they fire now.
func (c *dueCache) setTimer(p *Partition) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.wakeAt == c.next {
		return
	}
	wait := time.UnixMilli(int64(c.next)).Sub(p.manager.now())
	if c.wakeAt != 0 {
		wait = 0
	}
	c.wakeAt = c.next
	if c.timer != nil {
		c.timer.Reset(wait)
		return
	}
	c.timer = p.manager.env.Clock.AfterFunc(wait, func() {
		p.mu.Lock()
		c.wakeAt = 0
		p.unlockAndNotify(true)
	})
}

// read reads up to the offsets in res, after lowering them to the due offset. It reports whether the consumer is at the end.
func (g *DeliveryGate) read(r *ReadRequest, res *ReadResult) (atEnd bool) {
	p := g.p
	due := duePosition{offset: res.HighWatermark}
	var err error
	if !r.Undelayed {
		due, err = g.due(res.HighWatermark)
	}
	if due.follower && r.Offset < p.log().Ends().Local { // leadership was lost during this read
		res.Err = errNotLeader
		return false
	}
	if err == nil { // otherwise the due offset is a lower bound, which would falsely signal the end of the partition
		// A consumer is past the due offset if the delay was raised. It must not see a negative lag.
		res.HighWatermark = min(res.HighWatermark, max(due.offset, r.Offset))
		res.LastStable = min(res.LastStable, res.HighWatermark)
	} else if r.Offset >= due.offset && !errors.Is(err, remotelog.ErrLoading) {
		res.Err = p.readError(err)
		return false
	}
	bound := due.offset
	if r.ReadCommitted {
		bound = min(bound, res.LastStable)
	}
	p.readUpTo(r, bound, res)
	return err == nil && r.Offset >= bound
}

// awaitDue returns a leader's due offset, and may wait for the object store. Its error has a Kafka code.
func (g *DeliveryGate) awaitDue(high kafkaproto.Offset, deadline time.Time) (kafkaproto.Offset, error) {
	p := g.p
	due, err := g.due(high)
	if err == nil && !due.follower {
		return due.offset, nil
	}
	arrived := make(chan struct{}, 1)
	w := NewWaiter(func() { signalOne(arrived) })
	p.Wait(w)
	defer p.Unwait(w)
	timeout := p.manager.env.Clock.NewTimer(deadline.Sub(p.manager.now()))
	defer timeout.Stop()
	for {
		w.Arm()
		switch due, err = g.due(high); {
		case due.follower:
			return kafkaproto.NoOffset, errNotLeader
		case err == nil:
			return due.offset, nil
		case !errors.Is(err, remotelog.ErrLoading):
			return kafkaproto.NoOffset, p.readError(err)
		}
		select {
		case <-arrived:
		case <-timeout.C():
			return kafkaproto.NoOffset, kafkaproto.ErrRequestTimedOut.With("%w", err)
		}
	}
}

// Waiting describes the records between the due offset and the high watermark. It returns false unless this node leads
// a delayed partition. It does not wait for the object store: records that it cannot examine yet count as waiting, and
// as due now.
func (g *DeliveryGate) Waiting() (kafkaproto.Waiting, bool) {
	p := g.p
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil || !g.Delayed() {
		return kafkaproto.Waiting{}, false
	}
	due, err := g.due(v.high)
	if err != nil {
		due.next = kafkaproto.Timestamp(p.manager.now().UnixMilli())
	}
	return kafkaproto.Waiting{Records: int64(v.high - due.offset), NextDue: due.next}, true
}
