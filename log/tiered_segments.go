package log

// The leader of a tiered log asks every second where its next segment ends, and how much waits for upload. A walk over the segments
// (segments.go) reads their runs, and a batch or two of each from the disk. So a Bookmark keeps its results, and each call walks only over
// the records that no earlier one has seen.

import (
	"errors"
	"math"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

// Bookmark caches the segments that earlier calls have found, so that the cost of a call does not grow with the log. The zero value is
// ready to use. It is not safe for concurrent use.
type Bookmark struct{ known *knownSegments }

// knownSegments describes a log from its start up to open.next. It is valid until the log is truncated or reconfigured.
type knownSegments struct {
	log         *Log
	cfg         *LogConfig
	truncations uint32

	closed []closedSegment
	open   pendingSegment // its segment is empty if the walk has ended at a boundary
	end    offset         // of the log, at the last walk
}

type closedSegment struct {
	end     offset
	maxTime int64
	bytes   int64
	total   int64 // bytes of this and the earlier segments, including deleted ones
}

// above returns the closed segments that end above an offset.
func (k *knownSegments) above(from offset) []closedSegment {
	return k.closed[sort.Search(len(k.closed), func(i int) bool { return k.closed[i].end > from }):]
}

// SegmentEnd returns the end offset and the largest timestamp of the Kafka segment that contains the offset from. It
// returns false if that is the active segment.
func (c Carried) SegmentEnd(from kafkaproto.Offset, mark *Bookmark) (end kafkaproto.Offset, newest kafkaproto.Timestamp, ok bool, err error) {
	k, err := mark.extend(c.l, from)
	if err != nil {
		return 0, 0, false, err
	}
	if list := k.above(from); len(list) > 0 {
		return list[0].end, kafkaproto.Timestamp(stored.Millis(list[0].maxTime)), true, nil
	}
	if k.open.segment.Bytes <= k.open.below {
		return 0, 0, false, nil
	}
	return k.end, kafkaproto.Timestamp(stored.Millis(k.open.segment.MaxTime)), false, nil
}

// Complete returns the number and total size of the closed segments that end above an offset.
func (c Carried) Complete(from kafkaproto.Offset, mark *Bookmark) (segments int, bytes int64, err error) {
	k, err := mark.extend(c.l, math.MaxInt64)
	if err != nil {
		return 0, 0, err
	}
	list := k.above(from)
	if len(list) == 0 {
		return 0, 0, nil
	}
	return len(list), list[len(list)-1].total - list[0].total + list[0].bytes, nil
}

// extend walks on until it knows a closed segment that ends above an offset, or else to the end of the log.
func (m *Bookmark) extend(l *Log, above offset) (*knownSegments, error) {
	for retries := 0; ; retries++ {
		w, err := m.resume(l)
		if err == nil && len(m.known.above(above)) == 0 {
			err = m.known.walk(w, above)
		}
		if retries == maxRetries || !errors.Is(err, diskio.ErrUnlinked) { // a rewrite has moved records
			return m.known, err
		}
	}
}

// resume drops the segments that are outdated, and returns a walk that continues after the others.
func (m *Bookmark) resume(l *Log) (*segmentWalk, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return nil, err
	}
	w := newSegmentWalk(l)
	k := m.known
	// Deleting records moves no boundary, unless the log becomes empty: its next batch then starts a segment.
	if k == nil || k.log != l || k.cfg != l.cfg || k.truncations != l.truncations || k.open.next <= l.start {
		m.known = &knownSegments{log: l, cfg: l.cfg, truncations: l.truncations}
		return w, nil
	}
	k.closed = k.above(l.start)
	k.open.from = w.next
	k.open.resume(w)
	return w, nil
}

func (k *knownSegments) walk(w *segmentWalk, above offset) error {
	seen := w.next // unlike w.next, it never includes batches that are still queued
	w.added = func() bool {
		seen = w.next
		return true
	}
	found := false
	w.ended = func() bool {
		if w.next == w.end {
			return true
		}
		closed := closedSegment{end: w.next, maxTime: w.segment.MaxTime, bytes: w.segment.Bytes, total: w.segment.Bytes}
		if n := len(k.closed); n > 0 {
			closed.total += k.closed[n-1].total
		}
		k.closed = append(k.closed, closed)
		k.open = pendingSegment{next: w.next}
		found = w.next > above
		return !found
	}
	err := w.run()
	if err == nil && !found {
		k.open = pendingSegment{next: seen, segment: w.segment, closed: w.closed, below: w.below}
		k.end = w.end
	}
	return err
}
