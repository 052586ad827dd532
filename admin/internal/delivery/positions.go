package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// refreshInterval is how often a consumer without errors checks its topics.
const refreshInterval = 5 * time.Second

// lookUpLoop keeps the leaders current, and gives each partition what its state needs. A partition that fails does not hold up the others.
func (c *Consumer) lookUpLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for backoff := retryBackoff; ; {
		select {
		case <-timer.C:
		case <-c.lookUp:
		case <-c.ctx.Done():
			return
		}
		select {
		case <-c.lookUp: // this round serves it
		default:
		}
		if c.lookUpRound() {
			backoff = retryBackoff
			timer.Reset(refreshInterval)
			continue
		}
		env.Sleep(c.ctx, env.System().Clock, backoff)
		backoff = min(2*backoff, errorBackoff)
		timer.Reset(0)
		c.mu.Lock()
		c.fetch()
		c.mu.Unlock()
	}
}

// lookUpRound returns false if a partition needs another round.
func (c *Consumer) lookUpRound() (complete bool) {
	err := c.refreshTopics(c.ctx)
	if err == nil {
		c.findCommitted(c.ctx)
		c.findStarts(c.ctx)
		c.validate(c.ctx)
		c.findBounds(c.ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if isPermanent(err) {
		c.fail(err)
	}
	now := time.Now()
	c.fetch()
	complete = err == nil
	for _, p := range c.partitions {
		if p.revoking || p.fetchedAll() {
			continue
		}
		waiting := p.state != fetchable && p.state != needsStore || p.leader.id < 0 || now.Before(p.retryAt)
		complete = complete && !waiting
		if err != nil && p.err == nil && waiting {
			p.setErr(err)
		}
		if p.err != nil && c.o.Ends != nil && min(now.Sub(p.failingSince), now.Sub(c.fetcher.received)) > c.o.Timeout && c.isStarved() {
			c.fail(fmt.Errorf("%s, partition %d, offset %d (see `streambus cluster health`): %w", p.Topic, p.Partition, p.fetchOffset, p.err))
		}
	}
	return complete
}

// isStarved reports whether all fetched records were delivered.
func (c *Consumer) isStarved() bool {
	return len(c.fetcher.held)+len(c.fetcher.fetched) == 0 && !c.fetcher.paused
}

// lookup is a copy of a partition's state, for a request that runs without the lock.
type lookup struct {
	TopicPartition
	partition *partition
	state     partitionState
	version   int
	topicID   topicID
	leader    leader
	epoch     int32
	fromStart bool // the partition is newer than the consumer
}

func (c *Consumer) newLookup(p *partition) lookup {
	t := c.topics[p.Topic]
	return lookup{p.TopicPartition, p, p.state, p.version, p.topicID, p.leader, p.fetchEpoch, t != nil && p.Partition >= t.watchedFrom}
}

// lookups returns the partitions in a state that have a leader.
func (c *Consumer) lookups(state partitionState) (list []lookup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.partitions {
		if p.state == state && p.leader.id >= 0 && !p.revoking {
			list = append(list, c.newLookup(p))
		}
	}
	slices.SortFunc(list, func(a, b lookup) int { return compareTopicPartitions(a.TopicPartition, b.TopicPartition) })
	return list
}

// listed is the result of a lookup.
type listed struct {
	offset  int64
	epoch   int32
	err     error
	lineage lineage // of a committed offset
}

// results has an entry for each partition that a response included.
type results map[TopicPartition]listed

var errNoResult = errors.New("the broker's response omits the partition")

// newResults returns results that are all failures.
func newResults(list []lookup, err error) results {
	r := make(results, len(list))
	for _, l := range list {
		r[l.TopicPartition] = listed{err: cmp.Or(err, errNoResult)}
	}
	return r
}

// apply calls use for each successful result whose partition has not changed meanwhile. It reports those that it has positioned.
func (c *Consumer) apply(list []lookup, found results, use func(*partition, listed)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var positioned []*partition
	for _, l := range list {
		p, result := l.partition, found[l.TopicPartition]
		if !c.isCurrent(p, l.version) || p.state != l.state {
			continue
		}
		if p.setErr(result.err); isPermanent(p.err) {
			c.fail(partitionError(p.TopicPartition, p.err))
		} else if p.err == nil {
			use(p, result)
		}
		if l.state < needsStore && p.positioned() {
			positioned = append(positioned, p)
		}
	}
	c.announce(positioned)
}

// announce reports partitions that have got their first position.
func (c *Consumer) announce(partitions []*partition) {
	var positions []Position
	for _, p := range partitions {
		positions = append(positions, p.position(p.next))
		if t := c.topics[p.Topic]; t != nil && t.interrupted != nil {
			c.notices = append(c.notices, Polled{Skip: &Skip{p.TopicPartition, t.interrupted[p.Partition], p.next, Recreated}})
		}
	}
	for _, p := range partitions {
		if t := c.topics[p.Topic]; t != nil {
			t.interrupted = nil
		}
	}
	c.notify(Assigned, positions)
}

// begin gives a partition its first position. Unless that is the group's offset, it is stored before any record is delivered: otherwise
// the next owner would choose "latest" or "an hour ago" again, and skip the records in between.
func (c *Consumer) begin(p *partition, offset int64, epoch int32) {
	if early := c.member.early[p.TopicPartition]; early > offset {
		offset = early
		epoch = -1
	}
	delete(c.member.early, p.TopicPartition)
	p.moveTo(offset, epoch)
	p.unverified = offset > p.end
	p.confirmed = checkpoint{offset: offset, epoch: epoch}
	switch {
	case (offset != p.committed || p.newLineage) && !c.o.ReadOnly:
		p.state = needsStore
		c.setConfirmed(p, p.confirmed)
	case epoch >= 0:
		p.state = needsValidation
	default:
		p.state = fetchable
	}
}

func (c *Consumer) findCommitted(ctx context.Context) {
	list := c.lookups(needsCommitted)
	c.apply(list, c.fetchCommitted(ctx, list), func(p *partition, committed listed) {
		p.committed = committed.offset
		if c.o.Events { // only such a member issues cursors
			p.lineage = cmp.Or(committed.lineage, newLineage())
			p.newLineage = committed.lineage == 0
		}
		given, ok := c.o.Partitions[p.TopicPartition]
		if resumed, confirmed := c.resumedOffset(p, committed); confirmed {
			c.begin(p, resumed, -1)
		} else if ok && given >= 0 && c.topics[p.Topic].formerID == (topicID{}) {
			c.begin(p, given, -1)
		} else if committed.offset >= 0 {
			c.begin(p, committed.offset, committed.epoch)
		} else {
			p.state = needsStart
		}
	})
}

// fetchCommitted returns the group's offsets, and -1 where it has none. The list is sorted.
func (c *Consumer) fetchCommitted(ctx context.Context, list []lookup) results {
	found := newResults(list, nil)
	none := func() results {
		for tp := range found {
			found[tp] = listed{offset: -1}
		}
		return found
	}
	if c.o.Group == "" || len(list) == 0 {
		return none()
	}
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group = c.o.Group
	names := map[topicID]string{}
	for i, l := range list {
		if i == 0 || l.Topic != list[i-1].Topic {
			group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: l.Topic, TopicID: l.topicID})
			names[l.topicID] = l.Topic
		}
		topic := &group.Topics[len(group.Topics)-1]
		topic.Partitions = append(topic.Partitions, l.Partition)
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = true
	req.Groups = []kmsg.OffsetFetchRequestGroup{group}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil || len(resp.Groups) != 1 {
		return newResults(list, err)
	}
	if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err == kerr.GroupIDNotFound {
		return none()
	} else if err != nil {
		return newResults(list, err)
	}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			found[TopicPartition{cmp.Or(t.Topic, names[t.TopicID]), p.Partition}] = listed{
				offset: p.Offset, epoch: p.LeaderEpoch, err: kerr.ErrorForCode(p.ErrorCode), lineage: lineageOf(text(p.Metadata), p.Offset),
			}
		}
	}
	return found
}

func (c *Consumer) findStarts(ctx context.Context) {
	list := c.lookups(needsStart)
	start := c.o.Start
	found := c.listOffsets(ctx, list, func(l lookup) int64 {
		if l.fromStart || start == (Start{}) {
			return Earliest
		}
		return Latest
	})
	if !start.Time.IsZero() { // after the ends, which apply where no record is that recent
		list := slices.DeleteFunc(slices.Clone(list), func(l lookup) bool { return l.fromStart })
		for tp, byTime := range c.listOffsets(ctx, list, func(lookup) int64 { return max(0, start.Time.UnixMilli()) }) {
			if byTime.err != nil || byTime.offset >= 0 {
				found[tp] = byTime
			}
		}
	}
	c.apply(list, found, func(p *partition, first listed) {
		if first.offset >= 0 {
			c.begin(p, first.offset, -1)
		}
	})
}

// findEnds sets Ends for UntilEnd.
func (c *Consumer) findEnds(ctx context.Context) error {
	var list []lookup
	for _, name := range slices.Sorted(maps.Keys(c.topics)) {
		for number := range c.topics[name].partitions {
			list = append(list, lookup{TopicPartition: TopicPartition{name, number}})
		}
		if c.topics[name].partitions == 0 {
			return fmt.Errorf("topic %s: %w", name, kerr.UnknownTopicOrPartition)
		}
	}
	ends := map[TopicPartition]int64{}
	for tp, end := range c.listOffsets(ctx, list, func(lookup) int64 { return Latest }) {
		if end.err != nil {
			return partitionError(tp, end.err)
		}
		ends[tp] = end.offset
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.o.Ends = ends
	return nil
}

// findBounds moves the partitions whose offsets are out of range. After a deletion they continue at the log start offset, whatever
// Start says, so that no more is skipped than is gone.
func (c *Consumer) findBounds(ctx context.Context) {
	list := c.lookups(needsBounds)
	starts := c.listOffsets(ctx, list, func(lookup) int64 { return Earliest })
	ends := c.listOffsets(ctx, list, func(lookup) int64 { return Latest })
	c.apply(list, starts, func(p *partition, start listed) {
		switch end := ends[p.TopicPartition]; {
		case p.fetchOffset < start.offset:
			c.skipTo(p, start.offset, Deleted)
		case end.err != nil || end.offset < 0:
			p.setErr(end.err)
		case p.fetchOffset <= end.offset: // the log has caught up
			p.state = fetchable
			p.retryAt = time.Now().Add(retryBackoff)
		case c.o.Start == Start{}:
			c.skipTo(p, start.offset, Truncated)
		default:
			c.skipTo(p, end.offset, Truncated)
		}
	})
}

// skipTo continues at another offset, after the records that are already fetched.
func (c *Consumer) skipTo(p *partition, offset int64, reason SkipReason) {
	skip := &Skip{p.TopicPartition, p.fetchOffset, min(offset, p.end), reason}
	if skip.From < p.end || reason == Truncated && offset <= p.end {
		c.fetcher.fetched = append(c.fetcher.fetched, chunk{partition: p, version: p.version, skip: skip, end: skip.To, endEpoch: -1})
		p.fetchOffset = skip.To
	}
	p.fetchEpoch = -1
	p.unverified = false
	p.state = fetchable
}

// listOffsets sends ListOffsets with a timestamp for each partition. The list is sorted.
func (c *Consumer) listOffsets(ctx context.Context, list []lookup, timestamp func(lookup) int64) results {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = c.fetcher.request.IsolationLevel
	req.TimeoutMillis = int32(c.o.Timeout.Milliseconds())
	for i, l := range list {
		if i == 0 || l.Topic != list[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: l.Topic})
		}
		entry := kmsg.NewListOffsetsRequestTopicPartition()
		entry.Partition = l.Partition
		entry.Timestamp = timestamp(l)
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, entry)
	}
	return requestSharded(ctx, c, list, req, func(resp *kmsg.ListOffsetsResponse, found results) {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				found[TopicPartition{t.Topic, p.Partition}] = listed{offset: p.Offset, epoch: p.LeaderEpoch, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	})
}

// validate detects that a new leader lacks records that were fetched (KIP-320).
func (c *Consumer) validate(ctx context.Context) {
	list := c.lookups(needsValidation)
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	for i, l := range list {
		if i == 0 || l.Topic != list[i-1].Topic {
			req.Topics = append(req.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: l.Topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{
			Partition: l.Partition, CurrentLeaderEpoch: l.leader.epoch, LeaderEpoch: l.epoch,
		})
	}
	found := requestSharded(ctx, c, list, req, func(resp *kmsg.OffsetForLeaderEpochResponse, found results) {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				found[TopicPartition{t.Topic, p.Partition}] = listed{offset: p.EndOffset, epoch: p.LeaderEpoch, err: kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	})
	c.apply(list, found, func(p *partition, end listed) {
		p.state = fetchable
		if end.offset >= 0 && end.offset < p.fetchOffset {
			c.skipTo(p, end.offset, Truncated)
		}
	})
}

// requestSharded sends a request to the leaders of its partitions. Those that no response includes get the error of a failed leader.
func requestSharded[R kmsg.Response](ctx context.Context, c *Consumer, list []lookup, req kmsg.Request, read func(R, results)) results {
	if len(list) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	shards := c.client.RequestSharded(ctx, req)
	var failure error
	for _, shard := range shards {
		failure = cmp.Or(failure, shard.Err)
	}
	found := newResults(list, failure)
	for _, shard := range shards {
		if resp, ok := shard.Resp.(R); ok && shard.Err == nil {
			read(resp, found)
		}
	}
	return found
}

// Seek makes the next records of partitions those at the given offsets, which may be Earliest or Latest. It moves all or none.
// The group's offsets follow with ConfirmAll, also backwards.
func (c *Consumer) Seek(ctx context.Context, offsets map[TopicPartition]int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []lookup
	for tp := range offsets {
		p, err := c.awaitPositioned(ctx, tp)
		if err != nil {
			return err
		}
		list = append(list, c.newLookup(p))
	}
	slices.SortFunc(list, func(a, b lookup) int { return compareTopicPartitions(a.TopicPartition, b.TopicPartition) })
	symbolic := slices.DeleteFunc(slices.Clone(list), func(l lookup) bool { return offsets[l.TopicPartition] >= 0 })
	c.mu.Unlock()
	found := c.listOffsets(ctx, symbolic, func(l lookup) int64 { return offsets[l.TopicPartition] })
	c.mu.Lock()
	for _, l := range list {
		if l.partition.lost || l.partition.revoking {
			return &NotAssignedError{l.TopicPartition}
		}
		if err := found[l.TopicPartition].err; err != nil {
			return partitionError(l.TopicPartition, err)
		}
	}
	for _, l := range list {
		p, offset := l.partition, offsets[l.TopicPartition]
		if offset < 0 {
			offset = found[l.TopicPartition].offset
		}
		p.moveTo(offset, -1)
		p.state = fetchable
		p.sought = true
		p.unconfirmed = offsetSet{}
	}
	c.fetch()
	c.changed.broadcast()
	return nil
}

// awaitPositioned waits until an owned partition has its first position.
func (c *Consumer) awaitPositioned(ctx context.Context, tp TopicPartition) (*partition, error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	for {
		p := c.partitions[tp]
		if p == nil {
			return nil, &NotAssignedError{tp}
		}
		if p.positioned() {
			return p, nil
		}
		if isPermanent(p.err) {
			return nil, partitionError(tp, p.err)
		}
		if err := c.changed.wait(ctx, &c.mu); err != nil {
			return nil, partitionError(tp, cmp.Or(p.err, err))
		}
	}
}
