package log

import (
	"errors"
	"math"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// FindTimestamp returns the first record below upTo whose timestamp is ts or later. It is exact inside compressed batches, too. It
// searches sections, then runs, then entries, then batches by their largest timestamps, and decodes only the batch that it finds.
func (l *Log) FindTimestamp(ts kafkaproto.Timestamp, upTo kafkaproto.Offset) (TimestampOffset, bool, error) {
	s := timeSearch{min: int64(ts), upTo: upTo}
	return s.run(l)
}

// FindMaxTimestamp returns the first record with the largest timestamp below upTo.
func (l *Log) FindMaxTimestamp(upTo kafkaproto.Offset) (TimestampOffset, bool, error) {
	// First find the largest timestamp below upTo, then the first record with it.
	s := timeSearch{upTo: upTo}
	best, err := s.largest(l)
	if err != nil || best < 0 {
		return TimestampOffset{}, false, err
	}
	s.min = best
	s.byHeader = true
	return s.run(l)
}

// timeSearch is the state of one search by timestamp.
type timeSearch struct {
	min  int64
	upTo offset
	// byHeader: min is the max timestamp in a batch's header, which sampled validation may not have compared with the records.
	byHeader bool

	from, end offset         // the log's start and the end of the search
	bound     offset         // Log.sealed
	entries   []stored.Entry // of Log.unsealed
	retries   int            // number of restarts
}

func (s *timeSearch) begin(l *Log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	s.from, s.end, s.bound, s.entries = l.start, min(s.upTo, l.written), l.sealed, l.unsealed.entries
	return nil
}

func (s *timeSearch) run(l *Log) (TimestampOffset, bool, error) {
	if err := s.begin(l); err != nil {
		return TimestampOffset{}, false, err
	}
	var found TimestampOffset
	ok := false
	err := s.candidates(l, s.min, func(e *stored.Entry) (bool, error) {
		var err error
		if l.e.linked.has(e.File) {
			found, ok, err = s.inLinked(l, e)
		} else {
			found, ok, err = s.inEntry(l, e)
		}
		return !ok, err
	})
	if s.retry(l, err) {
		return s.run(l)
	}
	return found, ok, err
}

// retry reports whether the search should restart after an error, because the log has changed meanwhile: it was
// deleted, its start offset advanced, or a rewrite moved the records to another file.
func (s *timeSearch) retry(l *Log, err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, diskio.ErrUnlinked) && s.retries < maxRetries {
		s.retries++
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start > s.from || l.dead
}

// candidates calls fn, in offset order, with the entries that may hold a record with a timestamp of min or later, until
// fn returns false.
func (s *timeSearch) candidates(l *Log, min int64, fn func(e *stored.Entry) (bool, error)) error {
	x := l.e.index
	sealed := s.end
	if sealed > s.bound {
		sealed = s.bound
	}
	more := true
	older := func(s *index.Section) (bool, error) { return s.MaxTime < min, nil }
	err := x.SummarizedRuns(l.id, s.from, sealed, older, func(r *stored.Run) (bool, error) {
		if r.MaxTime < min {
			return true, nil
		}
		from, to := r.Base, r.Last+1
		if from < s.from {
			from = s.from
		}
		if to > sealed {
			to = sealed
		}
		err := x.Entries(l.id, from, to, func(e *stored.Entry) (bool, error) {
			if e.MaxTime < min {
				return true, nil
			}
			e, err := l.e.validPart(e, s.bound)
			if err != nil || e == nil || e.MaxTime < min {
				return true, err
			}
			more, err = fn(e)
			return more, err
		})
		return more, err
	})
	if err != nil || !more {
		return l.e.handleIndexError(err)
	}
	for i := search(s.entries, s.from); i < len(s.entries) && s.entries[i].Base < s.end; i++ {
		if s.entries[i].MaxTime < min {
			continue
		}
		if more, err := fn(&s.entries[i]); err != nil || !more {
			return err
		}
	}
	return nil
}

// inEntry looks for the record in the batches of one entry.
func (s *timeSearch) inEntry(l *Log, e *stored.Entry) (found TimestampOffset, ok bool, err error) {
	err = l.walkVerified(e, func(header kafkaproto.Batch, pos int64) (bool, error) {
		if header.BaseOffset() >= s.end {
			return false, nil
		}
		if header.LastOffset() < s.from || int64(header.MaxTimestamp()) < s.min {
			return true, nil
		}
		b, err := l.e.readBatch(e, pos, int(batchSize(header)))
		if err == nil {
			found, ok, err = s.inBatch(b)
		}
		return !ok, err
	})
	return found, ok, err
}

func (s *timeSearch) inBatch(b kafkaproto.Batch) (found TimestampOffset, ok bool, err error) {
	if b.IsControl() && b.NumRecords() > 0 && b.BaseOffset() >= s.from && b.BaseOffset() < s.end {
		return TimestampOffset{b.MaxTimestamp(), b.BaseOffset(), b.PartitionLeaderEpoch()}, true, nil
	}
	if b.IsReference() {
		return TimestampOffset{b.MaxTimestamp(), max(b.BaseOffset(), s.from), b.PartitionLeaderEpoch()}, true, nil
	}
	err = kafkaproto.RecordTimestamps(b, func(r kafkaproto.Record) error {
		ts := r.Timestamp
		if b.TimestampType() == kafkaproto.LogAppendTime {
			ts = b.MaxTimestamp()
		}
		if int64(ts) < s.min || r.Offset < s.from || r.Offset >= s.end {
			return nil
		}
		found, ok = TimestampOffset{ts, r.Offset, b.PartitionLeaderEpoch()}, true
		return errStop
	})
	whole := b.NumRecords() > 0 && b.BaseOffset() >= s.from && b.LastOffset() < s.end
	switch {
	case ok:
		return found, true, nil
	case err == nil && s.byHeader && whole, err != nil && b.Unreadable(): // the start of the batch skips no record
		return TimestampOffset{b.MaxTimestamp(), max(b.BaseOffset(), s.from), b.PartitionLeaderEpoch()}, true, nil
	}
	return found, false, err
}

// largest returns the largest timestamp of the records below upTo, -1 if there is none.
func (s *timeSearch) largest(l *Log) (int64, error) {
	if err := s.begin(l); err != nil {
		return -1, err
	}
	best, err := s.largestOfWholeRuns(l)
	if err != nil {
		return -1, err
	}
	if best == math.MaxInt64 {
		return best, nil
	}
	err = s.candidates(l, best+1, func(e *stored.Entry) (bool, error) {
		if e.MaxTime <= best {
			return true, nil
		}
		largestIn := s.largestIn
		if l.e.linked.has(e.File) {
			largestIn = s.largestInLinked
		} else if e.Last < s.end && e.Base >= s.from {
			best = e.MaxTime
			return true, nil
		}
		m, err := largestIn(l, e)
		best = max(best, m)
		return true, err
	})
	if s.retry(l, err) {
		return s.largest(l)
	}
	return best, err
}

// largestOfWholeRuns is largest for the runs that lie within the search, and whose entries therefore need not be read.
func (s *timeSearch) largestOfWholeRuns(l *Log) (int64, error) {
	best, sealed := int64(-1), min(s.end, s.bound)
	take := func(c *index.Section) (bool, error) {
		if !c.Irregular {
			best = max(best, c.MaxTime)
		}
		return !c.Irregular, nil
	}
	err := l.e.index.SummarizedRuns(l.id, s.from, sealed, take, func(r *stored.Run) (bool, error) {
		if r.Base >= s.from && r.Last < sealed && !l.e.linked.has(r.File) {
			best = max(best, r.MaxTime)
		}
		return true, nil
	})
	return best, l.e.handleIndexError(err)
}

// largestIn returns the largest timestamp in an entry that is only partly below upTo. It uses only batches that are wholly below.
func (s *timeSearch) largestIn(l *Log, e *stored.Entry) (int64, error) {
	best := int64(-1)
	err := l.walkVerified(e, func(b kafkaproto.Batch, _ int64) (bool, error) {
		if b.LastOffset() >= s.from && b.LastOffset() < s.end {
			best = max(best, int64(b.MaxTimestamp()))
		}
		return b.LastOffset() < s.end, nil
	})
	return best, err
}
