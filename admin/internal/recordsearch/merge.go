package recordsearch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

// A search lists the matches within the offsets that existed when it began, in an order that depends only on these records. Kafka reads
// only forwards, so the search reads windows of offsets from one end, and keeps the best matches as candidates. A candidate is settled
// once no unread record can precede it. Timestamps need not increase with offsets, so the two orders prove that differently:
//
//   - Newest first is sorted by timestamp. All offsets before the time index's result for a timestamp have older ones. A merge of the
//     partitions' last records would be wrong: one late record would hide its whole partition.
//   - Oldest first keeps each partition in offset order, and takes the partition whose next match is the oldest. No index bounds the
//     timestamps of later offsets, so a sort would have to read the whole topic for every page.

const (
	minWindow    = 100                    // offsets
	shortWindow  = 150 * time.Millisecond // a window that took less is followed by a much larger one
	longWindow   = 400 * time.Millisecond // a slower one is followed by a smaller one, because matches are settled only when it ends
	windowGrowth = 8
	maxWindow    = 1 << 40         // offsets
	maxLookup    = 253402300799999 // the last millisecond that has a date
)

type recordPosition struct {
	partition int32
	offset    int64
}

// addTo extends the range of the record's partition to contain it.
func (p recordPosition) addTo(within Ranges) {
	span, ok := within[p.partition]
	if !ok {
		span.Start = p.offset
	}
	within[p.partition] = operations.OffsetRange{Start: min(span.Start, p.offset), End: max(span.End, p.offset+1)}
}

// sortKey is the place of a record in a search. For the oldest first, time is the highest timestamp of the partition's matches so far.
type sortKey struct {
	time int64
	recordPosition
}

func (s *search) compare(a, b sortKey) int {
	if s.oldestFirst {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	}
	return cmp.Or(cmp.Compare(b.time, a.time), cmp.Compare(a.partition, b.partition), cmp.Compare(b.offset, a.offset))
}

// run reads until the page is full or no record remains. The cursor is valid at any time, also after an error.
func (s *search) run(ctx context.Context) error {
	if err := s.seed(ctx); err != nil {
		return err
	}
	for size := int64(minWindow); s.wanted > 0 && len(s.unread)+len(s.candidates) > 0; {
		if size > minWindow && len(s.candidates) > 1 { // moves the cursor of a long search, which would otherwise resume at this candidate
			if _, err := s.settle(ctx, 1); err != nil {
				return err
			}
		}
		needed, err := s.settle(ctx, len(s.candidates))
		if err != nil {
			return err
		}
		if len(needed) == 0 {
			continue
		}
		window := s.window(needed, size)
		began := time.Now()
		if err := s.read(ctx, window, s.note); err != nil {
			return err
		}
		s.markRead(window)
		if took := time.Since(began); took < shortWindow && 4*s.admitted < size {
			size = max(size, min(offsetCount(window), maxWindow)*windowGrowth) // a window can be smaller than size
		} else if took > longWindow {
			size = max(size/2, minWindow)
		}
		if err := s.send(s.progress()); err != nil {
			return err
		}
	}
	return nil
}

// seed takes candidates from just before the end of a time range, to show while the newer records are scanned for late ones.
func (s *search) seed(ctx context.Context) error {
	if s.Times == nil || s.oldestFirst {
		return nil
	}
	newer, err := s.unreadSince(ctx, s.Times.End)
	before := Ranges{}
	for p, span := range newer {
		if start := s.unread[p].Start; start < span.Start {
			before[p] = operations.OffsetRange{Start: start, End: span.Start}
		}
	}
	if len(before) > 0 {
		ignore := func(*v1.ReadProgress) error { return nil } // these offsets are read again
		err = s.read(ctx, s.window(before, windowGrowth*minWindow), ignore)
	}
	return err
}

// settle makes the first n candidates final, or else returns the unread ranges in which a record may precede one of them.
func (s *search) settle(ctx context.Context, n int) (needed Ranges, err error) {
	if n == 0 {
		return s.unread, nil
	}
	last := s.candidates[n-1]
	if s.oldestFirst {
		needed = maps.Clone(s.unread)
		maps.DeleteFunc(needed, func(p int32, span operations.OffsetRange) bool {
			return s.compare(sortKey{s.reached[p], recordPosition{p, span.Start}}, last) > 0
		})
	} else {
		needed, err = s.unreadSince(ctx, last.time)
	}
	if err == nil && len(needed) == 0 {
		s.settled += n
		s.candidates = s.candidates[n:]
		s.wanted -= n
		s.Found += int64(n)
		s.last = last
	}
	return needed, err
}

// unreadSince returns the parts of the unread ranges that may have this timestamp or a newer one.
func (s *search) unreadSince(ctx context.Context, timestamp int64) (Ranges, error) {
	if timestamp <= 0 || len(s.unread) == 0 {
		return s.unread, nil
	}
	from := timetext.Format(time.UnixMilli(min(min(timestamp, maxLookup)+s.topic.Delay.Milliseconds(), maxLookup)))
	since, _, err := s.topic.Resolve(ctx, &v1.ReadRequest{Topic: s.request.Topic, From: from, Partitions: slices.Collect(maps.Keys(s.unread))})
	for p, span := range since {
		since[p] = operations.OffsetRange{Start: max(span.Start, s.unread[p].Start), End: s.unread[p].End}
	}
	maps.DeleteFunc(since, isEmptyRange)
	return since, err
}

func isEmptyRange(_ int32, span operations.OffsetRange) bool { return span.Start >= span.End }

func offsetCount(of Ranges) (n int64) {
	for _, span := range of {
		n += span.End - span.Start
	}
	return n
}

// window returns about size offsets, in equal parts from the end of each range at which the search begins.
func (s *search) window(of Ranges, size int64) Ranges {
	window := Ranges{}
	for p, span := range of {
		step := min((size-1)/int64(len(of))+1, span.End-span.Start)
		window[p] = operations.OffsetRange{Start: span.End - step, End: span.End}
		if s.oldestFirst {
			window[p] = operations.OffsetRange{Start: span.Start, End: span.Start + step}
		}
	}
	return window
}

func (s *search) markRead(window Ranges) {
	for p, span := range window {
		if s.oldestFirst {
			s.unread[p] = operations.OffsetRange{Start: span.End, End: s.unread[p].End}
		} else {
			s.unread[p] = operations.OffsetRange{Start: s.unread[p].Start, End: span.Start}
		}
	}
	maps.DeleteFunc(s.unread, isEmptyRange)
}

// read scans a window for candidates.
func (s *search) read(ctx context.Context, window Ranges, note func(*v1.ReadProgress) error) error {
	s.admitted = 0
	s.undecodedBefore = s.undecoded
	return s.topic.Scan(ctx, window, s.Times, func(m *v1.ReadResponse) error {
		if m.Progress != nil {
			return note(m.Progress)
		}
		return s.admit(m.Record)
	})
}

// admit makes a match a candidate and sends it, if it is among the best.
func (s *search) admit(record *v1.Record) error {
	key := sortKey{record.GetTimestamp(), recordPosition{record.GetPartition(), record.GetOffset()}}
	if s.oldestFirst {
		key.time = max(key.time, s.reached[key.partition])
		s.reached[key.partition] = key.time
	} else if s.Found > 0 && s.compare(key, s.last) <= 0 {
		return nil // it is listed already, but lies between offsets that are not
	}
	at, known := slices.BinarySearchFunc(s.candidates, key, s.compare)
	if at == s.wanted {
		key.addTo(s.postponed)
		return nil
	}
	if known {
		return nil
	}
	s.admitted++
	s.candidates = slices.Insert(s.candidates, at, key)
	if len(s.candidates) > s.wanted {
		s.candidates[s.wanted].addTo(s.postponed)
		s.candidates = s.candidates[:s.wanted]
	}
	return s.send(&v1.SearchResponse{Record: record, Rank: new(int32(s.settled + at))})
}

// remaining returns the ranges that contain all matches after the last settled one.
func (s *search) remaining() Ranges {
	all := maps.Clone(s.unread)
	for p, span := range s.postponed {
		recordPosition{p, span.Start}.addTo(all)
		recordPosition{p, span.End - 1}.addTo(all)
	}
	for _, key := range s.candidates {
		key.addTo(all)
	}
	return all
}
