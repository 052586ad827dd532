package partition

// Fetch from follower (KIP-392).
//
//  1. A follower with replica.selector.class advertises in its fetches the first offset from which it serves consumers (offerReads). So no
//     consumer is sent to a node of an earlier release, or for records that only the object store has.
//  2. The leader answers a consumer from another rack with that follower's id, and without records (sendToFollower).
//  3. The follower serves up to its own high watermark (readAtFollower). It usually learns of a new one with the next records, or within twice
//     replica.fetch.wait.max.ms. While it has consumers, its fetches say which high watermark it knows, and the leader answers as soon as
//     there is a higher one (KIP-1166). Partitions without such consumers don't pay for that extra round.
//  4. A follower that falls behind or is cut off redirects consumers to the leader. Clients would otherwise stay with it for minutes.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

const (
	// consumerPause is how long a follower still counts a consumer after its last read.
	consumerPause = 10 * time.Second
	// leaderSilence is how late the leader's answer may be until a follower takes itself for cut off.
	leaderSilence = 3 * time.Second
)

// sendToFollower names a follower in the result if one is nearer to the consumer than this node, the leader. It returns whether it did.
func (p *Partition) sendToFollower(r *ReadRequest, res *ReadResult) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	res.Preferred, res.Redirected = p.leader.Nearest(r.Offset, r.Near)
	return res.Redirected
}

// readAtFollower reads for a consumer on a node that does not lead. refused is the answer if it does not follow, either.
func (p *Partition) readAtFollower(r *ReadRequest, refused ReadResult) ReadResult {
	f, high, hears := p.noteConsumer()
	if f == nil {
		return refused
	}
	res := refused
	if res.Err = replication.CheckEpoch(r.CurrentLeaderEpoch, f.metadataLeader.epoch); res.Err != nil {
		return res
	}
	ends := p.log().Ends()
	res.LogStart = ends.Start // also beside OFFSET_OUT_OF_RANGE: franz-go goes back to the leader only if its offset is below
	inSync := hears && p.manager.inISR(p.id)
	if inSync && (r.Offset < ends.Start || r.Offset > ends.Next) {
		res.Err = outOfRange(r.Offset, ends)
		return res
	}
	res.HighWatermark, res.LastStable = high, p.lastStable(high)
	if inSync && r.Offset < ends.Local {
		p.mu.Lock()
		f.lane.push(f) // the leader's knowledge of what this disk has is out of date
		p.mu.Unlock()
	} else if inSync && p.readCommittedCopy(r, &res) {
		return res
	}
	if r.Near == nil {
		return refused // a client without a rack may ignore a preferred replica
	}
	res.Err, res.Preferred, res.Redirected = nil, f.metadataLeader.id, true
	return res
}

// readCommittedCopy reads a follower's log up to the bounds in res. It returns false if the leader has to answer: the log can't be read, or
// the consumer's last record is not in it.
func (p *Partition) readCommittedCopy(r *ReadRequest, res *ReadResult) bool {
	if end, err := p.diverging(r); end != nil || err != nil {
		return false
	}
	p.Gate.read(r, res)
	return res.Err == nil
}

// noteConsumer notes that a consumer reads at this follower. It returns nil if the replica follows nobody, else also its high watermark and
// whether it hears from the leader.
func (p *Partition) noteConsumer() (f *following, high kafkaproto.Offset, hears bool) {
	now := p.manager.elapsed()
	p.mu.Lock()
	defer p.mu.Unlock()
	if f = p.follows; f == nil || !f.started {
		return nil, 0, false
	}
	if f.consumedAt == 0 {
		f.lane.push(f) // the fetch that waits at the leader does not ask for the high watermark
	}
	f.consumedAt = now
	silent := now - time.Duration(f.lane.answeredAt.Load())
	return f, p.high(), silent < p.manager.replica.wait+leaderSilence
}

// knownHighWatermark returns what the next fetch says of the high watermark: the leader's last one while this follower has consumers. p.mu is
// held.
func (f *following) knownHighWatermark() kafkaproto.Offset {
	if f.consumedAt == 0 {
		return kafkaproto.AnyHighWatermark
	}
	waits := slices.ContainsFunc(f.p.waiters, func(w *Waiter) bool { return w.high })
	if !waits && f.p.manager.elapsed()-f.consumedAt > consumerPause {
		f.consumedAt = 0
		return kafkaproto.AnyHighWatermark
	}
	return f.f.LeaderHighWatermark()
}

// offerReads adds to a follower's fetch from where on it serves consumers.
func (f *following) offerReads(tags *kmsg.Tags) {
	if f.p.manager.replica.offersReads {
		ends := f.p.log().Ends()
		tags.Set(kafkaproto.TagServesFrom, be64(int64(max(ends.Start, ends.Local))))
	}
}

// OfferIn returns what the tagged fields of a partition in a follower's fetch offer.
func OfferIn(tags *kmsg.Tags) replication.Offer {
	from := kafkaproto.TaggedOffset(tags, kafkaproto.TagServesFrom)
	return replication.Offer{Serves: from >= 0, From: from}
}
