package log

import (
	"errors"
	"time"

	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

// Compaction by key cleans only segments that Kafka would have closed (segments.go). The active segment keeps every
// update of a key until an append rolls it, or until its first batch is older than max.compaction.lag.ms. Sealing the
// shared WAL file does not close it.
//
// Kafka compares segment.ms only with record timestamps, so it never compacts a partition that is idle or whose
// timestamps do not advance. This cleaner also closes a segment once it has observed it for segment.ms, if its first
// batch is that old too. No consumer can rely on the difference, because in Kafka any append with the current time
// would roll the segment then. The timestamp alone would not be enough, because a backfill of old records would be
// compacted at once.
//
// Compaction removes the batches from which segment boundaries are derived. So the search starts not at the log start
// offset, but at the end of the cleaned part, which was a boundary when it was cleaned.

// keepsActiveSegment reports whether the active segment is excluded from compaction. Internal topics are cleaned as
// soon as they are sealed, because coordinators need only the last value of a key, and a failover takes as long as
// reading the log.
func (c *LogConfig) keepsActiveSegment() bool {
	return !c.Internal && (c.SegmentBytes > 0 || c.segmentTime() > 0)
}

// cleanable remembers the end of the cleanable segments, so that the next search begins there. It also preserves that boundary when a
// pass ends before it for lack of memory. It is valid until the log is truncated or reconfigured.
type cleanable struct {
	end         offset
	cfg         *LogConfig
	truncations uint32
	pending     *pendingSegment // nil if the search has to begin at a boundary
}

// pendingSegment holds the progress of a search in the first uncleanable segment, usually the active one. The next
// search resumes there. Otherwise every check would read from disk for every compacted partition, even an idle one.
type pendingSegment struct {
	from, next offset // the offsets that were seen
	segment    stored.Segment
	closed     bool      // see segmentWalk
	below      int64     // likewise
	since      time.Time // when a search first saw it
}

// firstSeen returns when a search first saw the segment that begins at an offset.
func (p *pendingSegment) firstSeen(from offset, now time.Time) time.Time {
	if p != nil && p.from == from {
		return p.since
	}
	return now
}

// resume moves a walk past the offsets that were seen, if the walk is at their start.
func (p *pendingSegment) resume(w *segmentWalk) {
	if p != nil && p.from == w.next {
		w.next = p.next
		w.segment = p.segment
		w.closed = p.closed
		w.below = p.below
	}
}

// cleanableEnd returns the end of the closed segments that are below stable and older than min.compaction.lag.ms. It returns 0 if all
// of them are cleaned.
func (l *Log) cleanableEnd(stable offset, now time.Time) (offset, error) {
	l.mu.Lock()
	w := newSegmentWalk(l)
	known := l.rare().cleanable
	if known.cfg != l.cfg || known.truncations != l.truncations {
		known = cleanable{cfg: l.cfg, truncations: l.truncations}
	}
	l.mu.Unlock()
	cleaned, err := l.CleanedEnd(w.next, w.sealed)
	if err != nil {
		return 0, l.e.handleIndexError(err)
	}
	from := max(cleaned, known.end)
	if from > w.next {
		w.skipTo(from)
	}
	known.pending.resume(w)
	seen := w.next // unlike w.next, it never includes batches that are still queued
	w.added = func() bool {
		seen = w.next
		return true
	}
	olderThan := func(t int64, age time.Duration) bool { return stored.Millis(t) <= now.Add(-age).UnixMilli() }
	w.ended = func() bool {
		begin := max(from, known.end)
		since := known.pending.firstSeen(begin, now)
		aged := w.cfg.SegmentTime > 0 && now.Sub(since) >= w.cfg.SegmentTime && olderThan(w.segment.First, w.cfg.SegmentTime)
		closed := w.next < w.end || aged || w.cfg.MaxCompactionLag > 0 && olderThan(w.segment.First, w.cfg.MaxCompactionLag)
		young := w.cfg.MinCompactionLag > 0 && !olderThan(w.segment.MaxTime, w.cfg.MinCompactionLag)
		if !closed || young || w.next > stable {
			known.pending = &pendingSegment{from: begin, next: seen, segment: w.segment, closed: w.closed, below: w.below, since: since}
			return false
		}
		known.end = w.next
		return true
	}
	err = w.run()
	if err != nil && !errors.Is(err, diskio.ErrUnlinked) { // retention has overtaken the search; the next one continues
		return 0, err
	}
	if known.end > cleaned || known.pending != nil {
		l.mu.Lock()
		l.mutableRare().cleanable = known
		l.mu.Unlock()
	}
	if known.end <= cleaned {
		return 0, nil
	}
	return known.end, nil
}

// addClosedSegments fills in the dirty part of a log whose active segment is excluded. The last run may extend beyond
// the bound.
func (d *dirtyPart) addClosedSegments(stable offset, now time.Time) error {
	l := d.l
	end, err := l.cleanableEnd(stable, now)
	if err != nil {
		return err
	}
	l.mu.Lock()
	sealed := l.sealed
	d.waiting = 0
	for _, e := range l.unsealed.entries {
		if e.Base >= end {
			break
		}
		d.waiting += int64(e.Length)
	}
	l.mu.Unlock()
	return d.scan(min(end, sealed), func(r *stored.Run) (bool, error) {
		if r.Last >= sealed {
			return false, nil
		}
		return r.Last < end, d.add(r, min(r.Last+1, end))
	})
}
