package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// fetcher is the state of a Consumer's Fetch requests. A broker gets the next request when the caller begins with the previous
// response, so a consumer that stalls holds at most two responses of each. Consumer.mu guards it.
type fetcher struct {
	request       kmsg.FetchRequest // without topics
	partitionMax  int32
	maxConcurrent int
	decoding      kgo.ProcessFetchPartitionOpts
	decompressor  kgo.Decompressor

	sessions  map[int32]*fetchSession // by broker
	throttled map[int32]bool          // brokers that enforce a quota
	started   time.Time
	busy      map[int32]bool // brokers with a request, or with a response in fetched
	responded []int32        // those with a response in fetched
	fetched   []chunk        // not begun yet
	held      []chunk        // being delivered
	paused    bool           // until the caller wants records again
	responses int64
	received  time.Time // when records last arrived
}

// chunk is a partition's part of a response: records, a skip or an error.
type chunk struct {
	partition *partition
	version   int
	records   []*kgo.Record
	skip      *Skip
	err       error
	end       int64 // the position after it
	endEpoch  int32 // leader epoch of the batch before end, or -1
}

// replicaLease is how long a consumer reads from a follower before it lets the leader choose again.
const replicaLease = 5 * time.Minute

func newFetcher(client *kgo.Client, readCommitted bool) fetcher {
	f := fetcher{
		request:       kmsg.NewFetchRequest(),
		partitionMax:  option[int32](client, kgo.FetchMaxPartitionBytes),
		maxConcurrent: option[int](client, kgo.MaxConcurrentFetches),
		decoding:      kgo.ProcessFetchPartitionOpts{DisableCRCValidation: option[bool](client, kgo.DisableFetchCRCValidation)},
		decompressor:  option[kgo.Decompressor](client, kgo.WithDecompressor),
		throttled:     map[int32]bool{},
		busy:          map[int32]bool{},
		received:      time.Now(),
		started:       time.Now(),
		sessions:      map[int32]*fetchSession{},
	}
	f.request.MaxWaitMillis = int32(option[time.Duration](client, kgo.FetchMaxWait).Milliseconds())
	f.request.MinBytes = option[int32](client, kgo.FetchMinBytes)
	f.request.MaxBytes = option[int32](client, kgo.FetchMaxBytes)
	f.request.Rack = option[string](client, kgo.Rack)
	if readCommitted || option[int8](client, kgo.FetchIsolationLevel) == 1 {
		f.request.IsolationLevel = 1
		f.decoding.IsolationLevel = kgo.ReadCommitted()
	}
	return f
}

// nextChunk returns the chunk to deliver, or nil.
func (c *Consumer) nextChunk() *chunk {
	f := &c.fetcher
	for {
		for len(f.held) > 0 {
			if next := &f.held[0]; c.isCurrent(next.partition, next.version) {
				return next
			}
			f.dropChunk()
		}
		if c.o.Memory != nil {
			c.o.Memory.Processed()
		}
		if len(f.fetched) == 0 && !f.paused {
			return nil
		}
		f.paused = false
		c.beginFetched()
		c.fetch()
	}
}

// beginFetched moves the fetched chunks to the held ones.
func (c *Consumer) beginFetched() {
	f := &c.fetcher
	f.held = append(f.held, f.fetched...)
	f.fetched = nil
	for _, broker := range f.responded {
		delete(f.busy, broker)
	}
	f.responded = f.responded[:0]
	if c.o.Memory != nil {
		c.o.Memory.Polled()
	}
}

func (f *fetcher) dropChunk() {
	f.held[0] = chunk{} // its records would keep their whole response in memory
	f.held = f.held[1:]
}

// isCurrent reports whether a result for a version of a partition still applies.
func (c *Consumer) isCurrent(p *partition, version int) bool {
	return !p.lost && p.version == version && !p.revoking
}

// YieldMemory discards the fetched records if other consumers wait for their memory. They are fetched again after the next poll.
// A caller that pauses between polls calls it when it no longer refers to the polled records.
func (c *Consumer) YieldMemory() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastPolled = chunk{}
	c.yieldMemory()
}

func (c *Consumer) yieldMemory() {
	f := &c.fetcher
	if c.o.Memory == nil {
		return
	}
	if c.o.Memory.BlocksOthers() {
		c.beginFetched()
		for _, discarded := range f.held {
			if p := discarded.partition; discarded.skip != nil && p.state == fetchable && p.epoch >= 0 { // a fetch may not find it again
				p.state = needsValidation
				c.lookUp.fire()
			}
		}
		f.held = nil
		f.paused = true
		for _, p := range c.partitions {
			if p.positioned() {
				p.moveTo(p.next, p.epoch)
			}
		}
	}
	if len(f.held) == 0 {
		c.o.Memory.Processed()
	}
}

// fetch sends a request to each free broker that has fetchable partitions.
func (c *Consumer) fetch() {
	f := &c.fetcher
	if f.paused || c.ctx.Err() != nil {
		return
	}
	now := time.Now()
	byBroker := map[int32][]*partition{}
	for _, p := range c.partitions {
		broker := p.leader.id
		if now.Before(p.replicaUntil) {
			broker = p.replica
		}
		if broker >= 0 && !f.busy[broker] && !f.throttled[broker] && p.wantsFetch(now) {
			byBroker[broker] = append(byBroker[broker], p)
		}
	}
	for broker, partitions := range byBroker {
		if f.maxConcurrent > 0 && len(f.busy) >= f.maxConcurrent {
			return
		}
		f.busy[broker] = true
		if f.sessions[broker] == nil && len(partitions) >= minSessionPartitions && now.Sub(f.started) >= minSessionAge {
			f.sessions[broker] = &fetchSession{}
		}
		session := f.sessions[broker]
		req, targets := f.newRequest(partitions, session)
		c.background.Go(func() { c.fetchFrom(broker, session, req, targets) })
	}
}

// fetchTarget is a partition as it was when its request was built, and the result.
type fetchTarget struct {
	chunk
	offset  int64
	leader  leader
	replica int32 // that the leader prefers, or -1
	code    error // from the broker or the connection
}

// responseKey identifies a partition in a response, which has either names or ids.
type responseKey struct {
	topic     string
	id        topicID
	partition int32
}

func keyOf(topic string, id topicID, partition int32, byID bool) responseKey {
	if byID {
		return responseKey{id: id, partition: partition}
	}
	return responseKey{topic: topic, partition: partition}
}

// newRequest lists the partitions that have waited longest first, because the broker fills the response in that order.
func (f *fetcher) newRequest(partitions []*partition, session *fetchSession) (*kmsg.FetchRequest, []fetchTarget) {
	req := f.request
	targets := make([]fetchTarget, len(partitions))
	for i, p := range partitions {
		p.fetching = true
		targets[i] = fetchTarget{chunk: chunk{partition: p, version: p.version, end: p.fetchOffset}, offset: p.fetchOffset, leader: p.leader, replica: -1}
	}
	if session != nil {
		partitions = session.update(&req, partitions)
	}
	slices.SortFunc(partitions, func(a, b *partition) int {
		return cmp.Or(cmp.Compare(a.fetchedAt, b.fetchedAt), compareTopicPartitions(a.TopicPartition, b.TopicPartition))
	})
	for i, p := range partitions {
		if i == 0 || p.Topic != partitions[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: p.topicID})
		}
		entry := kmsg.NewFetchRequestTopicPartition()
		entry.Partition = p.Partition
		entry.CurrentLeaderEpoch = p.leader.epoch
		entry.FetchOffset = p.fetchOffset
		entry.PartitionMaxBytes = f.partitionMax
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, entry)
	}
	return &req, targets
}

// fetchByIDVersion is the first version of Fetch with topic ids.
const fetchByIDVersion = 13

// fetchFrom sends a request, within a session unless that is nil.
func (c *Consumer) fetchFrom(broker int32, session *fetchSession, req *kmsg.FetchRequest, targets []fetchTarget) {
	f := &c.fetcher
	resp, err := req.RequestWith(c.ctx, c.client.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil {
		f.decode(resp, targets)
	} else {
		resp = nil
	}
	if session != nil {
		session.advance(resp)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f.responses++
	now := time.Now()
	queued := len(f.fetched)
	for i := range targets {
		t := &targets[i]
		t.partition.fetching = false
		// After a change of leader, the position that is validated must not move.
		if p := t.partition; c.isCurrent(p, t.version) && p.leader == t.leader && p.state == fetchable {
			t.code = cmp.Or(err, t.code)
			c.applyFetched(t, now)
		}
	}
	if resp != nil && resp.ThrottleMillis > 0 {
		c.pauseBroker(broker, time.Duration(resp.ThrottleMillis)*time.Millisecond)
	}
	if len(f.fetched) == queued {
		delete(f.busy, broker)
	} else {
		f.responded = append(f.responded, broker)
	}
	c.changed.broadcast()
	c.fetch()
}

// pauseBroker waits out a quota's throttle time. kgo would do so too, but it would hold up all requests to the broker, also heartbeats.
func (c *Consumer) pauseBroker(broker int32, d time.Duration) {
	c.fetcher.throttled[broker] = true
	c.background.Go(func() {
		env.Sleep(c.ctx, env.System().Clock, d)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.fetcher.throttled, broker)
		c.fetch()
	})
}

// decode fills in the results. It reads only what never changes, so it runs without the lock.
func (f *fetcher) decode(resp *kmsg.FetchResponse, targets []fetchTarget) {
	byID := resp.Version >= fetchByIDVersion
	parts := map[responseKey]*kmsg.FetchResponseTopicPartition{}
	for _, topic := range resp.Topics {
		for i, part := range topic.Partitions {
			parts[keyOf(topic.Topic, topic.TopicID, part.Partition, byID)] = &topic.Partitions[i]
		}
	}
	for i := range targets {
		t := &targets[i]
		part := parts[keyOf(t.partition.Topic, t.partition.topicID, t.partition.Partition, byID)]
		if part == nil {
			continue
		}
		t.replica = part.PreferredReadReplica
		if t.code = kerr.ErrorForCode(part.ErrorCode); t.code != nil || len(part.RecordBatches) == 0 {
			continue
		}
		f.decodePartition(t, part)
	}
}

// errorBackoff is the pause after an error that was returned to the caller.
const errorBackoff = time.Second

func (c *Consumer) applyFetched(t *fetchTarget, now time.Time) {
	f, p := &c.fetcher, t.partition
	fromFollower := now.Before(p.replicaUntil)
	p.setErr(t.code)
	switch {
	case t.code == kerr.OffsetOutOfRange && !fromFollower:
		p.state = needsBounds
		c.lookUp.fire()
	case t.err != nil || t.code != nil && isPermanent(t.code) && !fromFollower:
		f.fetched = append(f.fetched, chunk{partition: p, version: p.version, err: cmp.Or(t.err, t.code)})
		p.retryAt = now.Add(errorBackoff)
	case t.code != nil:
		p.replicaUntil = time.Time{}
		p.retryAt = now.Add(retryBackoff)
		c.lookUp.fire()
	case p.unverified:
		p.unverified = false
	case t.end > t.offset:
		f.received = now
		p.fetchedAt = f.responses
		p.fetchOffset = t.end
		p.fetchEpoch = t.endEpoch
		if t.end > p.end {
			t.end = p.end
			t.endEpoch = -1
			t.records = slices.DeleteFunc(t.records, func(r *kgo.Record) bool { return r.Offset >= p.end })
		}
		f.fetched = append(f.fetched, t.chunk)
	case t.replica >= 0:
		p.replica = t.replica
		p.replicaUntil = now.Add(replicaLease)
	}
}
