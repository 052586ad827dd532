package partition

import (
	"sort"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// The timestamps of ListOffsets that are not times (KIP-79, KIP-734, KIP-405, KIP-1005, KIP-1023).
const (
	LatestTimestamp                int64 = -1
	EarliestTimestamp              int64 = -2
	MaxTimestamp                   int64 = -3
	EarliestLocalTimestamp         int64 = -4
	LatestTieredTimestamp          int64 = -5
	EarliestPendingUploadTimestamp int64 = -6
)

// ListRequest asks for the offset that belongs to a time in milliseconds, or to one of the special timestamps.
type ListRequest struct {
	Timestamp          int64
	ReadCommitted      bool
	Undelayed          bool                   // ignore delivery.delay.ms
	Replica            bool                   // a follower asks: latest is the log's end, whatever is committed
	CurrentLeaderEpoch kafkaproto.LeaderEpoch // -1: none
}

// ListResult is an offset with the timestamp of its record and the leader epoch it was written in. All are -1 where
// there is no such record; the timestamp also for the special ones other than MaxTimestamp.
type ListResult struct {
	Offset      kafkaproto.Offset
	Timestamp   kafkaproto.Timestamp
	LeaderEpoch kafkaproto.LeaderEpoch
}

var noListResult = ListResult{Offset: kafkaproto.NoOffset, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: kafkaproto.NoLeaderEpoch}

// ListOffset answers ListOffsets for one partition. A time finds the first record at or after it, and only what a
// consumer could fetch: below the high watermark and the due offset, or the last stable offset. While the high
// watermark may be below one that consumers have seen from an earlier leader, the answer is OFFSET_NOT_AVAILABLE (KIP-207).
func (p *Partition) ListOffset(r ListRequest) (ListResult, error) {
	v := p.snapshot(r.CurrentLeaderEpoch)
	if v.err != nil {
		return noListResult, v.err
	}
	bound := v.high
	if r.ReadCommitted {
		bound = p.lastStable(bound)
	}
	if !r.Replica && !r.Undelayed && (r.Timestamp >= LatestTimestamp || r.Timestamp == MaxTimestamp) {
		var err error
		if v.high, err = p.Gate.awaitDue(v.high); err != nil {
			return noListResult, err
		}
		bound = min(bound, v.high)
	}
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
		return p.placeOf(p.log().Ends().Start), nil
	case EarliestLocalTimestamp:
		return p.placeOf(p.log().Ends().Local), nil
	case LatestTieredTimestamp, EarliestPendingUploadTimestamp:
		return p.listTiered(r.Timestamp), nil
	case MaxTimestamp:
		// As in Kafka: if the record with the largest timestamp is not stable yet, readers of committed records get none.
		at, ok, err := p.log().FindMaxTimestamp(v.high)
		return p.found(v, at, ok && at.Offset < bound, err)
	default:
		if r.Timestamp < 0 {
			return noListResult, kafkaproto.ErrInvalidRequest.With("invalid timestamp %d", r.Timestamp)
		}
		if ends := p.log().Ends(); ends.Start < ends.Local {
			if at, ok, err := p.findCold(kafkaproto.Timestamp(r.Timestamp), ends.Local); ok || err != nil {
				return p.found(v, at, ok && at.Offset < bound, err)
			}
		}
		at, ok, err := p.log().FindTimestamp(kafkaproto.Timestamp(r.Timestamp), bound)
		return p.found(v, at, ok, err)
	}
}

// placeOf is the answer for an offset that was not found by a time.
func (p *Partition) placeOf(o kafkaproto.Offset) ListResult {
	return ListResult{Offset: o, Timestamp: kafkaproto.NoTimestamp, LeaderEpoch: p.epochAt(o)}
}

// listTiered returns the last offset that an object store has, or the first that it has not yet. Both are -1 if the topic is not tiered.
func (p *Partition) listTiered(asked int64) ListResult {
	if !p.topic.Load().config.Tiering.Enable {
		return noListResult
	}
	end, ends := tieredEnd(p.log()), p.log().Ends()
	switch {
	case asked == LatestTieredTimestamp && end < 0:
		return noListResult
	case asked == LatestTieredTimestamp:
		return p.placeOf(end - 1)
	}
	return p.placeOf(max(end, ends.Start))
}

// found returns the result of a search. If nothing was found and this leader has not caught up with the high watermark of earlier ones, the
// answer is OFFSET_NOT_AVAILABLE: the record may be above the bound.
func (p *Partition) found(v snapshot, at log.TimestampOffset, ok bool, err error) (ListResult, error) {
	switch {
	case err != nil:
		return noListResult, p.readError(err)
	case ok:
		return ListResult{Offset: at.Offset, Timestamp: at.Timestamp, LeaderEpoch: at.LeaderEpoch}, nil
	case !v.caughtUp:
		return noListResult, offsetNotAvailable
	default:
		return noListResult, nil
	}
}

var offsetNotAvailable error = kafkaproto.ErrOffsetNotAvailable

// epochAt returns the leader epoch of the record at an offset, or of the next record at the log's end; -1 if the log doesn't know it.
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

// EpochEnd answers OffsetForLeaderEpoch: the largest epoch at or below asked with its end, both -1 if the log knows no
// such epoch. The last epoch ends where the log does, whatever the high watermark. current is the epoch that the caller
// believes in, -1 for none.
func (p *Partition) EpochEnd(current, asked kafkaproto.LeaderEpoch) (replication.EpochEnd, error) {
	if v := p.snapshot(current); v.err != nil {
		return noEpochEnd, v.err
	}
	return p.endOfEpoch(asked), nil
}

var noEpochEnd = replication.EpochEnd{Epoch: kafkaproto.NoLeaderEpoch, End: kafkaproto.NoOffset}

// endOfEpoch returns noEpochEnd for epochs later than the log's latest (KIP-320).
func (p *Partition) endOfEpoch(asked kafkaproto.LeaderEpoch) replication.EpochEnd {
	latest, _ := p.log().LatestEpoch()
	if p.topic.Load().mirror {
		asked = min(asked, latest) // its log lacks the epochs of its own leaders, and those of the source that it has not copied yet
	}
	if asked < 0 || asked > latest {
		return noEpochEnd
	}
	epoch, end := p.log().EndOfEpoch(asked)
	return replication.EpochEnd{Epoch: epoch, End: end}
}

// DeleteRecords moves the leader's log start offset up to upTo, or to the high watermark if upTo is -1, and returns that
// offset. Followers move theirs when they next fetch: the records are gone for good when LowWatermark has reached
// that offset. OFFSET_OUT_OF_RANGE beyond the high watermark, POLICY_VIOLATION for a topic that is only compacted. An offset
// that is deleted already changes nothing.
func (p *Partition) DeleteRecords(upTo kafkaproto.Offset) (kafkaproto.Offset, error) {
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
		if upTo, err = p.Gate.awaitDue(v.high); err != nil { // only an explicit offset deletes records that clients cannot see yet
			return kafkaproto.NoOffset, err
		}
	}
	if upTo < 0 || upTo > v.high {
		return kafkaproto.NoOffset, kafkaproto.ErrOffsetOutOfRange.With("offset %d is beyond the high watermark %d", upTo, v.high)
	}
	p.role.RLock() // so that a move does not replace the log meanwhile
	defer p.role.RUnlock()
	if upTo > p.log().Ends().Start {
		if err := p.log().AdvanceStart(upTo); err != nil {
			return kafkaproto.NoOffset, p.readError(err)
		}
	}
	return upTo, nil
}

// LowWatermark is the lowest log start offset of this leader and of the followers whose brokers are active, -1 while one
// of these followers has not reported its own. Waiters fire when a follower's log start offset has moved, but not when a broker fails.
func (p *Partition) LowWatermark() (kafkaproto.Offset, error) {
	own := p.log().Ends().Start
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unavailable != nil {
		return kafkaproto.NoOffset, p.unavailable
	}
	return p.leader.LowWatermark(own, p.manager.active), nil
}
