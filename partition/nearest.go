package partition

// Fetch from follower (KIP-392).
//
//  1. A follower with replica.selector.class advertises in its fetches the first offset that it serves to consumers
//     (advertiseReads). So no consumer is redirected to a node of an earlier release, or for records that are only in
//     tiered storage.
//  2. The leader responds to a consumer in another rack with that follower's ID, and without records
//     (redirectToFollower).
//  3. The follower serves records up to its own high watermark (readAtFollower). It usually learns of a new one with
//     the next records, or within twice replica.fetch.wait.max.ms. While it has consumers, its fetches include the high
//     watermark that it knows, and the leader responds as soon as there is a higher one (KIP-1166). Partitions without
//     such consumers avoid that extra round trip.
//  4. A follower that falls behind or loses contact with the leader redirects consumers to the leader. Clients would
//     otherwise stay with it for minutes.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

const (
	// consumerIdleTimeout is how long after the last read a follower assumes that it still has consumers.
	consumerIdleTimeout = 10 * time.Second
	// leaderResponseGrace is how overdue the leader's response may be before a follower considers the leader
	// unreachable.
	leaderResponseGrace = 3 * time.Second
)

// redirectToFollower sets the preferred read replica in res if a follower is nearer to the consumer than this leader,
// and reports whether it did.
func (p *Partition) redirectToFollower(r *ReadRequest, res *ReadResult) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	res.Preferred, res.Redirected = p.leader.Nearest(r.Offset, r.Near)
	return res.Redirected
}

// readAtFollower serves a consumer's read on a node that does not lead. It returns rejected if the node does not follow
// either.
func (p *Partition) readAtFollower(r *ReadRequest, rejected ReadResult) ReadResult {
	f, high, leaderReachable := p.noteConsumer()
	if f == nil {
		return rejected
	}
	res := rejected
	if res.Err = replication.CheckEpoch(r.CurrentLeaderEpoch, f.metadataLeader.epoch); res.Err != nil {
		return res
	}
	ends := p.log().Ends()
	res.LogStart = ends.Start // also with OFFSET_OUT_OF_RANGE: franz-go returns to the leader only if its offset is below this
	inSync := leaderReachable && p.manager.inISR(p.id)
	if inSync && (r.Offset < ends.Start || r.Offset > ends.Next) {
		res.Err = outOfRange(r.Offset, ends)
		return res
	}
	res.HighWatermark, res.LastStable = high, p.lastStable(high)
	if inSync && r.Offset < ends.Local {
		p.mu.Lock()
		f.fetcher.push(f) // the leader has a stale value of this replica's local log start offset
		p.mu.Unlock()
	} else if inSync && p.readCommittedCopy(r, &res) {
		return res
	}
	if r.Near == nil {
		return rejected // a client without a rack may ignore a preferred replica
	}
	res.Err, res.Preferred, res.Redirected = nil, f.metadataLeader.id, true
	return res
}

// readCommittedCopy reads a follower's log up to the bounds in res. It returns false if the leader must serve the read,
// because the log is unreadable or lacks the consumer's last record.
func (p *Partition) readCommittedCopy(r *ReadRequest, res *ReadResult) bool {
	if end, err := p.diverging(r); end != nil || err != nil {
		return false
	}
	p.Gate.read(r, res)
	return res.Err == nil
}

// noteConsumer records that a consumer reads from this follower. It returns the follower state, the high watermark, and
// whether the leader has responded recently. f is nil if the replica is not following a leader.
func (p *Partition) noteConsumer() (f *followerState, high kafkaproto.Offset, leaderReachable bool) {
	now := p.manager.elapsed()
	p.mu.Lock()
	defer p.mu.Unlock()
	if f = p.follower; f == nil || !f.started {
		return nil, 0, false
	}
	if f.consumedAt == 0 {
		f.fetcher.push(f) // the fetch that is waiting at the leader does not wait for the high watermark
	}
	f.consumedAt = now
	silent := now - time.Duration(f.fetcher.lastResponseAt.Load())
	return f, p.highWatermark(), silent < p.manager.replica.wait+leaderResponseGrace
}

// knownHighWatermark returns the high watermark field of the next fetch. While this follower has consumers, that is the
// leader's last high watermark, so that the leader responds as soon as it advances. p.mu is held.
func (f *followerState) knownHighWatermark() kafkaproto.Offset {
	if f.consumedAt == 0 {
		return kafkaproto.AnyHighWatermark
	}
	waits := slices.ContainsFunc(f.p.waiters.all, func(w *Waiter) bool { return w.high })
	if !waits && f.p.manager.elapsed()-f.consumedAt > consumerIdleTimeout {
		f.consumedAt = 0
		return kafkaproto.AnyHighWatermark
	}
	return f.machine.LeaderHighWatermark()
}

// advertiseReads adds to a follower's fetch the first offset that it serves to consumers.
func (f *followerState) advertiseReads(tags *kmsg.Tags) {
	if f.p.manager.replica.servesConsumers {
		ends := f.p.log().Ends()
		tags.Set(kafkaproto.TagServesFrom, be64(int64(max(ends.Start, ends.Local))))
	}
}

// OfferIn decodes from the tagged fields of a follower's fetch which offsets it serves to consumers.
func OfferIn(tags *kmsg.Tags) replication.Offer {
	from := kafkaproto.TaggedOffset(tags, kafkaproto.TagServesFrom)
	return replication.Offer{Serves: from >= 0, From: from}
}
