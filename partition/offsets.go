package partition

import (
	"cmp"
	"sort"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// The special timestamps of ListOffsets (KIP-79, KIP-734, KIP-405, KIP-1005, KIP-1023).
const (
	LatestTimestamp                int64 = -1
	EarliestTimestamp              int64 = -2
	MaxTimestamp                   int64 = -3
	EarliestLocalTimestamp         int64 = -4
	LatestTieredTimestamp          int64 = -5
	EarliestPendingUploadTimestamp int64 = -6
)

// ListRequest is a request for the offset of a time in milliseconds, or of one of the special timestamps.
type ListRequest struct {
	Timestamp          int64
	ReadCommitted      bool
	Undelayed          bool                   // ignore delivery.delay.ms
	Replica            bool                   // sent by a follower: the latest offset is the log end offset
	CurrentLeaderEpoch kafkaproto.LeaderEpoch // -1: none
	// Deadline ends all waits for the object store. The zero value selects remote.list.offsets.request.timeout.ms from now.
	Deadline time.Time
}

// ListResult is an offset with the timestamp and the leader epoch of its record. All three are -1 if there is no such
// record. Timestamp is also -1 for the special timestamps other than MaxTimestamp.
type ListResult struct {
	Offset      kafkaproto.Offset
	Timestamp   kafkaproto.Timestamp
	LeaderEpoch kafkaproto.LeaderEpoch
}

var noListResult = ListResult{Offset: kafkaproto.NoOffset, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: kafkaproto.NoLeaderEpoch}

// ListOffset serves ListOffsets for one partition. For a time, it returns the first record at or after that time that a
// consumer could fetch: below the high watermark and, with ReadCommitted, below the last stable offset. On a delayed
// topic, the time is a due time (findByDueTime). It returns OFFSET_NOT_AVAILABLE while the high watermark may be below
// one that consumers have seen from an earlier leader (KIP-207).
func (p *Partition) ListOffset(r ListRequest) (ListResult, error) {
	v := p.snapshot(r.CurrentLeaderEpoch)
	if v.err != nil {
		return noListResult, v.err
	}
	deadline := r.Deadline
	if deadline.IsZero() {
		deadline = p.manager.storeDeadline()
	}
	bound := v.high
	if r.ReadCommitted {
		bound = p.lastStable(bound)
	}
	undelayedBound := bound
	if !r.Replica && !r.Undelayed && (r.Timestamp >= LatestTimestamp || r.Timestamp == MaxTimestamp) {
		var err error
		if v.high, err = p.Gate.awaitDue(v.high, deadline); err != nil {
			return noListResult, err
		}
		bound = min(bound, v.high)
	}
	search := timeSearch{p, v.high, v.caughtUp, deadline}
	switch r.Timestamp {
	case LatestTimestamp:
		if r.Replica {
			return ListResult{Offset: p.log().Ends().Written, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: v.metadataLeader.epoch}, nil
		}
		if !v.caughtUp {
			return noListResult, offsetNotAvailable
		}
		return ListResult{Offset: bound, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: v.metadataLeader.epoch}, nil
	case EarliestTimestamp:
		return p.resultAt(p.log().Ends().Start), nil
	case EarliestLocalTimestamp:
		return p.resultAt(p.log().Ends().Local), nil
	case LatestTieredTimestamp, EarliestPendingUploadTimestamp:
		return p.listTiered(r.Timestamp), nil
	case MaxTimestamp:
		if p.HasReferences() {
			return search.findDisklessMax(bound)
		}
		// As in Kafka, a read_committed consumer gets no result if the record with the largest timestamp is not stable
		// yet.
		at, ok, err := p.log().FindMaxTimestamp(v.high)
		return search.result(at, ok && at.Offset < bound, err)
	default:
		if r.Timestamp < 0 {
			return noListResult, kafkaproto.ErrInvalidRequest.With("invalid timestamp %d", r.Timestamp)
		}
		if delay := p.topic.Load().delay; delay > 0 && !r.Replica && !r.Undelayed {
			return search.findByDueTime(kafkaproto.Timestamp(r.Timestamp), delay, undelayedBound)
		}
		return search.findByTime(kafkaproto.Timestamp(r.Timestamp), bound)
	}
}

// MayWaitForStore reports whether p.ListOffset(r) may have to read the object store.
func (r ListRequest) MayWaitForStore(p *Partition) bool {
	searches := r.Timestamp >= 0 || r.Timestamp == MaxTimestamp || r.Timestamp == LatestTimestamp && p.topic.Load().delay > 0 && !r.Replica
	if !searches {
		return false
	}
	ends := p.log().Ends()
	return ends.Start < ends.Local || p.HasReferences()
}

// resultAt returns the result for an offset that was not looked up by time.
func (p *Partition) resultAt(o kafkaproto.Offset) ListResult {
	return ListResult{Offset: o, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: p.epochAt(o)}
}

// listTiered returns the last offset in tiered storage, or the first one that is not uploaded yet. Both are -1 if the
// topic is not tiered.
func (p *Partition) listTiered(timestamp int64) ListResult {
	if !p.topic.Load().config.Tiering.Enable {
		return noListResult
	}
	end, ends := tieredEnd(p.log()), p.log().Ends()
	switch {
	case timestamp == LatestTieredTimestamp && end < 0:
		return noListResult
	case timestamp == LatestTieredTimestamp:
		return p.resultAt(end - 1)
	}
	return p.resultAt(max(end, ends.Start))
}

var offsetNotAvailable error = kafkaproto.ErrOffsetNotAvailable

// epochAt returns the leader epoch of the record at an offset or, at the log end offset, of the next record. It returns
// -1 if the log does not know the epoch.
func (p *Partition) epochAt(o kafkaproto.Offset) kafkaproto.LeaderEpoch {
	latest, start := p.log().LatestEpoch()
	if latest < 0 || o >= start {
		return latest
	}
	first := sort.Search(int(latest), func(e int) bool {
		_, end := p.log().EndOfEpoch(kafkaproto.LeaderEpoch(e))
		return end > o
	})
	epoch, end := p.log().EndOfEpoch(kafkaproto.LeaderEpoch(first))
	if end <= o {
		return kafkaproto.NoLeaderEpoch
	}
	return epoch
}

// EpochEnd serves OffsetForLeaderEpoch. It returns the largest epoch at or below requested with its end offset, or -1
// for both if the log has no such epoch. The latest epoch ends at the log end offset, regardless of the high watermark.
// current is the leader epoch that the caller expects, or -1 to skip the check.
func (p *Partition) EpochEnd(current, requested kafkaproto.LeaderEpoch) (replication.EpochEnd, error) {
	if v := p.snapshot(current); v.err != nil {
		return noEpochEnd, v.err
	}
	return p.endOfEpoch(requested), nil
}

var noEpochEnd = replication.EpochEnd{Epoch: kafkaproto.NoLeaderEpoch, End: kafkaproto.NoOffset}

// endOfEpoch returns the largest epoch at or below requested with its end offset. It returns noEpochEnd for an epoch
// after the log's latest (KIP-320).
func (p *Partition) endOfEpoch(requested kafkaproto.LeaderEpoch) replication.EpochEnd {
	latest, _ := p.log().LatestEpoch()
	if p.topic.Load().mirror {
		requested = min(requested, latest) // a mirror's log lacks its own leaders' epochs, and the source's uncopied ones
	}
	if requested < 0 || requested > latest {
		return noEpochEnd
	}
	epoch, end := p.log().EndOfEpoch(requested)
	return replication.EpochEnd{Epoch: epoch, End: end}
}

// DeleteRecords advances the leader's log start offset to upTo, or to the high watermark if upTo is -1, and returns
// that offset. Followers advance theirs with their next fetch, so the deletion is final only when LowWatermark has
// reached that offset. An offset below the log start offset changes nothing. The error is OFFSET_OUT_OF_RANGE above the
// high watermark, and POLICY_VIOLATION for a mirror or a topic whose cleanup.policy is only compact. With backups, it
// may block for some seconds (internal/cleanup/backup.go).
func (p *Partition) DeleteRecords(upTo kafkaproto.Offset) (kafkaproto.Offset, error) {
	return p.DeleteRequestedAt(upTo, p.manager.now())
}

// DeleteRequestedAt is DeleteRecords for a request that has arrived earlier. All its partitions share one wait for the backup.
func (p *Partition) DeleteRequestedAt(upTo kafkaproto.Offset, requested time.Time) (kafkaproto.Offset, error) {
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil {
		return kafkaproto.NoOffset, v.err
	}
	if p.topic.Load().mirror {
		return kafkaproto.NoOffset, ErrMirrorExplained
	}
	if c := &p.topic.Load().config; c.CleanupCompact && !c.CleanupDelete {
		return kafkaproto.NoOffset, kafkaproto.ErrPolicyViolation.With("records of a compacted topic cannot be deleted by offset")
	}
	if upTo == kafkaproto.NoOffset {
		var err error
		if upTo, err = p.Gate.awaitDue(v.high, p.manager.storeDeadline()); err != nil { // only an explicit offset deletes records that clients cannot see yet
			return kafkaproto.NoOffset, err
		}
	}
	if upTo < 0 || upTo > v.high {
		return kafkaproto.NoOffset, kafkaproto.ErrOffsetOutOfRange.With("offset %d is beyond the high watermark %d", upTo, v.high)
	}
	if upTo > p.log().Ends().Start {
		p.Holds.AwaitBackup(p.manager.ctx, requested)
	}
	p.roleMu.RLock() // so that a move does not replace the log meanwhile
	defer p.roleMu.RUnlock()
	epoch, err := p.Epoch()
	if err != nil || epoch != v.metadataLeader.epoch { // the leader has changed during a wait
		return kafkaproto.NoOffset, cmp.Or(err, errNotLeader)
	}
	if upTo > p.log().Ends().Start {
		if err := p.log().AdvanceStart(upTo); err != nil {
			return kafkaproto.NoOffset, p.readError(err)
		}
	}
	return upTo, nil
}

// LowWatermark returns the lowest log start offset among this leader and the followers whose brokers are active. It is
// -1 until all of those followers have reported theirs. Waiters fire when a follower's log start offset advances, but
// not when a broker fails.
func (p *Partition) LowWatermark() (kafkaproto.Offset, error) {
	own := p.log().Ends().Start
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unavailable != nil {
		return kafkaproto.NoOffset, p.unavailable
	}
	return p.leader.LowWatermark(own, p.manager.active), nil
}
