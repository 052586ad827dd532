package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// timeSearch is one search of ListOffsets by time, across tiered storage, the log and diskless records.
type timeSearch struct {
	p        *Partition
	high     kafkaproto.Offset // the high watermark or, if a delivery delay applies, the due offset
	caughtUp bool              // see replication.Leader.CaughtUp
	deadline time.Time         // ends all waits for the object store
}

// findByTime returns the first record below bound whose timestamp is at or after a time.
func (s timeSearch) findByTime(timestamp kafkaproto.Timestamp, bound kafkaproto.Offset) (ListResult, error) {
	ends := s.p.log().Ends()
	if ends.Start < ends.Local {
		if at, ok, err := s.findTiered(timestamp, ends.Local); ok || err != nil {
			return s.result(at, ok && at.Offset < bound, err)
		}
	}
	find := s.p.log().FindTimestamp
	if s.p.HasReferences() {
		find = s.findDiskless
	}
	at, ok, err := find(timestamp, bound)
	if now := s.p.log().Ends(); now.Local != ends.Local && now.Start < now.Local { // records left the disk between the two searches
		return s.findByTime(timestamp, bound)
	}
	return s.result(at, ok, err)
}

// findByDueTime returns the first record that is due at or after a time, with its due time. s.high is the due offset.
//
// A consumer that seeks to a time expects the records that it could not have read before. A search by append time would skip those that
// were waiting then. The search includes the records that are still waiting, because a Java consumer with auto.offset.reset=by_duration
// retries until it gets an offset. The result never passes the due offset, so it skips none of them.
func (s timeSearch) findByDueTime(due kafkaproto.Timestamp, delay time.Duration, bound kafkaproto.Offset) (ListResult, error) {
	millis := kafkaproto.Timestamp(delay.Milliseconds()) + 1 // as in dueCache.stopAt, so that a reported due time finds its record
	found, err := s.findByTime(max(due-millis, 0), bound)
	if err != nil || found.Offset < 0 {
		return found, err
	}
	found.Timestamp = max(found.Timestamp+millis, due)
	if found.Offset > s.high {
		found.Offset = s.high
		found.LeaderEpoch = s.p.epochAt(s.high)
	}
	return found, nil
}

// result converts the outcome of a search by time. If nothing was found and this leader's high watermark has not
// reached the start of its epoch, it returns OFFSET_NOT_AVAILABLE, because the record may be committed but above the
// bound.
func (s timeSearch) result(at log.TimestampOffset, ok bool, err error) (ListResult, error) {
	switch {
	case err != nil:
		return noListResult, s.p.readError(err)
	case ok:
		return ListResult{Offset: at.Offset, Timestamp: at.Timestamp, LeaderEpoch: at.LeaderEpoch}, nil
	case !s.caughtUp:
		return noListResult, offsetNotAvailable
	default:
		return noListResult, nil
	}
}

// findTiered searches tiered storage for a record by time. It waits for the object store.
func (s timeSearch) findTiered(at kafkaproto.Timestamp, below kafkaproto.Offset) (log.TimestampOffset, bool, error) {
	t := s.p.tiering.Load()
	if t == nil {
		return log.TimestampOffset{}, false, errNoStore
	}
	ctx, cancel := s.p.manager.storeContext(s.deadline)
	defer cancel()
	found, ok, err := t.lead.FindTime(ctx, at, below)
	if ctx.Err() != nil && err != nil {
		err = kafkaproto.ErrRequestTimedOut.With("%w", err)
	}
	return found, ok, err
}

var errFound = errors.New("found")

// findDiskless is log.Log.FindTimestamp for a diskless partition. The references' headers locate the batch, and its
// records are then read from the store.
func (s timeSearch) findDiskless(at kafkaproto.Timestamp, bound kafkaproto.Offset) (log.TimestampOffset, bool, error) {
	search := log.BatchSearch{UpTo: bound, Since: at, Match: func(kafkaproto.Batch) bool { return true }}
	for {
		found, ok, err := search.First(s.p.log())
		if !ok || err != nil {
			return found, false, err
		}
		read, err := s.p.awaitRecords(found.Offset, s.p.log().Ends().Written, 1, s.deadline)
		if err != nil {
			return found, false, err
		}
		batch, err := read.Append(nil)
		read.Release()
		if err != nil || len(batch) == 0 {
			return found, false, err
		}
		err = kafkaproto.RecordTimestamps(batch, func(r kafkaproto.Record) error {
			if r.Timestamp < at || r.Offset < found.Offset || r.Offset >= bound {
				return nil
			}
			found.Offset = r.Offset
			found.Timestamp = r.Timestamp
			return errFound
		})
		if errors.Is(err, errFound) {
			return found, true, nil
		} else if err != nil {
			return found, false, err
		}
		search.From = read.Next // the matching records are below the log start offset
	}
}

// findDisklessMax returns the first record with the largest timestamp. Unlike for other tiered topics, the search
// includes tiered storage, because the local log is often empty.
func (s timeSearch) findDisklessMax(bound kafkaproto.Offset) (ListResult, error) {
	local, ok, err := s.p.log().FindMaxTimestamp(s.high)
	if err != nil {
		return noListResult, s.p.readError(err)
	}
	high := kafkaproto.NoTimestamp
	if ok {
		high = local.Timestamp
	}
	if ends := s.p.log().Ends(); ends.Start < ends.Local {
		t := s.p.tiering.Load()
		if t == nil {
			return noListResult, s.p.readError(errNoStore)
		}
		tiered, ok := t.lead.MaxTimestamp()
		if !ok {
			return noListResult, offsetNotAvailable
		}
		high = max(high, tiered)
	}
	// The record with that timestamp may be deleted, or not due yet. A binary search then finds the largest among the others.
	best := noListResult
	for low, at := kafkaproto.Timestamp(0), high; low <= high && low >= 0; at = low + (high-low)/2 {
		found, err := s.findByTime(at, s.high)
		switch {
		case err != nil:
			return found, err
		case found.Offset < 0:
			high = at - 1
		default:
			best = found
			low = found.Timestamp + 1
		}
	}
	if best.Offset < 0 || best.Offset >= bound {
		return s.result(local, false, nil)
	}
	return best, nil
}
