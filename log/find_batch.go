package log

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
)

// BatchSearch selects a batch by its header.
type BatchSearch struct {
	From, UpTo kafkaproto.Offset
	Since      kafkaproto.Timestamp // the index skips batches whose largest timestamp is earlier
	Match      func(header kafkaproto.Batch) bool
}

// YoungBatches selects the data batches that were appended at most age ago. A batch with CreateTime has no append time,
// so its timestamp is used instead. A batch with a CreateTime in the future is not selected, because that time is
// certainly wrong and could keep it young for years.
func YoungBatches(from, upTo kafkaproto.Offset, now kafkaproto.Timestamp, age time.Duration) BatchSearch {
	return BatchSearch{From: from, UpTo: upTo, Since: max(now-kafkaproto.Timestamp(age.Milliseconds()), 0), Match: func(b kafkaproto.Batch) bool {
		return !b.IsControl() && (b.TimestampType() == kafkaproto.LogAppendTime || b.MaxTimestamp() <= now)
	}}
}

// Test returns the position of a batch, and whether the search selects it.
func (q BatchSearch) Test(header kafkaproto.Batch) (TimestampOffset, bool) {
	at := TimestampOffset{Timestamp: header.MaxTimestamp(), Offset: max(header.BaseOffset(), q.From), LeaderEpoch: header.PartitionLeaderEpoch()}
	return at, header.LastOffset() >= q.From && at.Offset < q.UpTo && at.Timestamp >= q.Since && q.Match(header)
}

// First returns the first selected batch among a log's local records.
func (q BatchSearch) First(l *Log) (found TimestampOffset, ok bool, err error) {
	s := timeSearch{upTo: q.UpTo}
	for {
		if err := s.begin(l); err != nil {
			return found, false, err
		}
		s.from = max(s.from, q.From)
		q.From = s.from
		err = s.candidates(l, int64(q.Since), func(e *stored.Entry) (more bool, err error) {
			if l.e.linked.has(e.File) {
				found, ok, err = q.inLinked(l, e)
			} else {
				found, ok, err = q.inEntry(l, e)
			}
			return !ok, err
		})
		if !s.retry(l, err) {
			return found, ok, err
		}
	}
}

func (q BatchSearch) inEntry(l *Log, e *stored.Entry) (found TimestampOffset, ok bool, err error) {
	err = l.walkVerified(e, func(b kafkaproto.Batch, _ int64) (bool, error) {
		found, ok = q.Test(b)
		return !ok, nil
	})
	return found, ok, err
}

func (q BatchSearch) inLinked(l *Log, e *stored.Entry) (found TimestampOffset, ok bool, err error) {
	chunks, err := l.e.linked.chunks(e.File)
	for _, p := range overlapping(chunks, q.From, min(e.Last, q.UpTo-1)) {
		if !p.within(e) || p.MaxTime < int64(q.Since) {
			continue
		}
		if p.corruption != corruptionNone {
			return found, false, l.e.linked.corruptionError(&p)
		}
		if found, ok, err = q.inEntry(l, &p.Entry); ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// cleanupBound lowers the bound of retention or compaction to the first batch that MinAge protects.
func (c *LogConfig) cleanupBound(l *Log, bound offset, nowMillis int64) (offset, error) {
	if c.MinAge == 0 {
		return bound, nil
	}
	young, ok, err := YoungBatches(0, bound, kafkaproto.Timestamp(nowMillis), c.MinAge).First(l)
	if ok {
		bound = young.Offset
	}
	return bound, err
}
