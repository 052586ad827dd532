package log

// How the cleaner finds its work without reading all runs
//
// A log has few cleaned runs, because each pass joins them to the size of a sorted file. But it may have a dirty run in every file of the
// directory, and stay below min.cleanable.dirty.ratio for weeks. So there are two stages:
//
//   - Every check estimates each log. It reads the cleaned runs, and the dirty ones that were added since the last check. The size of
//     the others is remembered (dirtyCount). Sorting and reclamation do not change it, and a pass or a deletion that does also changes
//     the first dirty offset.
//   - Only the logs that a worker is about to clean get a plan, which lists their runs.
//
// An estimate is never too low. It is too high if a check has ended inside an index entry, which the next one counts again, or if sorting
// has joined cleanable records with others. The plan then finds that the log is not due, and corrects the count.

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

// dirtyPart describes how much of a log is cleaned, and how much is cleanable.
type dirtyPart struct {
	l           *Log
	cfg         LogConfig
	incarnation uint64
	truncations uint32
	start       offset
	exact       bool         // a plan; otherwise an estimate, which has no runs
	runs        []stored.Run // from the log's start up to bound
	from        offset       // first offset that is not cleaned
	bound       offset       // first uncleanable offset
	clean       int64        // bytes below from
	dirty       int64        // bytes in [from, bound)
	waiting     int64        // bytes that would be cleanable if they were sealed
	overdue     bool         // some of the waiting records are older than max.compaction.lag.ms
}

// ratio returns the dirty ratio. withWaiting includes the unsealed bytes.
func (d *dirtyPart) ratio(withWaiting bool) float64 {
	dirty := d.dirty
	if withWaiting {
		dirty += d.waiting
	}
	if dirty == 0 {
		return 0
	}
	return float64(dirty) / float64(dirty+d.clean)
}

// isDue reports whether the sealed part should be cleaned now.
func (d *dirtyPart) isDue(now time.Time) (bool, error) {
	if d.dirty > 0 && d.ratio(false) > d.cfg.MinDirtyRatio {
		return true, nil
	}
	return d.exceedsMaxLag(now)
}

// due returns estimates of the logs that should be cleaned now, the dirtiest first. waiting reports that sealing the active file
// would make more data cleanable. Unreadable logs are omitted, and skipped is the first such error.
func (c *cleaner) due(logs []*Log) (due []dirtyPart, waiting bool, skipped error) {
	now := c.e.env.Clock.Now()
	for _, l := range logs {
		d, err := c.dirtyPart(l, now, false)
		if err != nil || d == nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		isDue, err := d.isDue(now)
		switch {
		case err != nil:
			skipped = cmp.Or(skipped, err)
		case isDue:
			due = append(due, *d)
			waiting = waiting || d.waiting > 0 // so that the pass ends at a segment boundary
		case d.waiting > 0 && (d.overdue || d.ratio(true) > d.cfg.MinDirtyRatio):
			waiting = true
		}
	}
	slices.SortStableFunc(due, func(a, b dirtyPart) int { return cmp.Compare(b.ratio(false), a.ratio(false)) })
	return due, waiting, skipped
}

// plan returns the exact dirty part of a log, or nil if the log is not due or one of its files is unreadable.
func (c *cleaner) plan(l *Log) (*dirtyPart, error) {
	now := c.e.env.Clock.Now()
	d, err := c.dirtyPart(l, now, true)
	if err != nil || d == nil || slices.ContainsFunc(d.runs, func(r stored.Run) bool { return c.e.rewrite.faults.isUnreadable(r.File, now) }) {
		return nil, err
	}
	isDue, err := d.isDue(now)
	if err != nil || !isDue {
		return nil, err
	}
	return d, nil
}

// dirtyPart determines the cleanable part of a log: the closed segments (clean_segments.go), or else the whole runs,
// that are below the last stable offset and older than min.compaction.lag.ms. It returns nil if the log is not
// compacted by key, or if its compaction is paused.
func (c *cleaner) dirtyPart(l *Log, now time.Time, exact bool) (*dirtyPart, error) {
	l.mu.Lock()
	if !l.cfg.Compact || l.rare().cleanPauses > 0 {
		l.mu.Unlock()
		return nil, nil
	}
	d := &dirtyPart{l: l, truncations: l.truncations, exact: exact}
	d.cfg, d.incarnation, d.start = *l.cfg, l.incarnation, l.start
	usable := !l.dead && !l.deleting && l.created && l.rare().quarantined == 0 && len(l.rare().holes) == 0
	high, sealed, end := l.high, l.sealed, l.written
	if usable && len(l.unsealed.entries) > 0 {
		d.waiting = l.rolledBytes(now)
		d.overdue = d.cfg.MaxCompactionLag > 0 && stored.Millis(l.unsealed.entries[0].MaxTime) < now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
	}
	l.mu.Unlock()
	if !usable || c.e.rewrite.faults.isCorrupt(l) {
		return nil, nil
	}
	stable, err := d.cfg.cleanupBound(l, l.LastStable(high), now.UnixMilli())
	if err != nil {
		return nil, err
	}
	stable = min(stable, max(d.cfg.compactionHold(l), d.start))
	if limiter, ok := d.cfg.Replicas.(CompactionLimiter); ok {
		stable = min(stable, max(limiter.CompactionLimit(l.id), d.start))
	}
	if d.cfg.keepsActiveSegment() {
		return d, d.addClosedSegments(stable, now)
	}
	limit := min(sealed, stable)
	lag := now.Add(-d.cfg.MinCompactionLag).UnixMilli()
	return d, d.scan(limit, func(r *stored.Run) (bool, error) {
		cleaned := d.dirty == 0 && r.Cleaned
		if r.Last >= limit || !cleaned && d.cfg.MinCompactionLag > 0 && stored.Millis(r.MaxTime) > lag {
			return false, nil
		}
		overdue := d.cfg.MaxCompactionLag > 0 && stored.Millis(r.MaxTime) < now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
		if c.e.linked.has(r.File) && r.Last+1 == end && !overdue {
			return false, nil // Kafka's active segment, as long as nothing follows it
		}
		return true, d.add(r, r.Last+1)
	})
}

// dirtyCount is the size of a log's dirty offsets [from, bound), as of the last check.
type dirtyCount struct {
	from, bound offset
	bytes       int64
	incarnation uint64
	truncations uint32
}

// scan passes the log's runs below limit to visit, which adds them. An estimate skips the dirty runs that the last check has counted.
func (d *dirtyPart) scan(limit offset, visit func(*stored.Run) (bool, error)) error {
	l := d.l
	l.mu.Lock()
	last := l.rare().dirtyCount
	l.mu.Unlock()
	usable := !d.exact && last.bytes > 0 && last.bound <= limit && last.incarnation == d.incarnation && last.truncations == d.truncations
	resumes := false
	err := l.e.index.Runs(l.id, d.start, limit, func(r *stored.Run) (bool, error) {
		resumes = usable && d.dirty == 0 && !r.Cleaned && r.Base == last.from
		if resumes {
			return false, nil
		}
		return visit(r)
	})
	if err == nil && resumes {
		d.from = last.from
		d.bound = last.bound
		d.dirty = last.bytes
		err = l.e.index.Runs(l.id, d.bound, limit, visit)
	}
	if err == nil && (d.dirty > 0 || last.bytes > 0) {
		l.mu.Lock()
		l.mutableRare().dirtyCount = dirtyCount{from: d.from, bound: d.bound, bytes: d.dirty, incarnation: d.incarnation, truncations: d.truncations}
		l.mu.Unlock()
	}
	return l.e.handleIndexError(err)
}

// add adds the part of the next run that lies below bound, and was not added before.
func (d *dirtyPart) add(r *stored.Run, bound offset) error {
	bytes := r.Bytes
	if r.Base < d.bound || r.Last >= bound {
		bytes = 0
		err := d.l.e.index.Entries(d.l.id, max(r.Base, d.bound), bound, func(e *stored.Entry) (bool, error) {
			bytes += int64(e.Length)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	switch {
	case d.dirty > 0:
		d.dirty += bytes
	case r.Cleaned:
		d.clean += bytes
	default:
		d.from = r.Base
		d.dirty = bytes
	}
	if d.exact {
		d.runs = append(d.runs, *r)
	}
	d.bound = bound
	return nil
}

// rolledBytes returns the size of the unsealed records if their age or size would have made Kafka roll a segment.
// Otherwise it returns 0, because Kafka does not clean the active segment. The lock is held.
func (l *Log) rolledBytes(now time.Time) int64 {
	age := l.cfg.segmentTime()
	bytes := payloadBytes(l.unsealed.entries)
	old := age > 0 && stored.Millis(l.unsealed.entries[0].MaxTime) <= now.Add(-age).UnixMilli()
	if old || l.cfg.SegmentBytes > 0 && bytes >= l.cfg.SegmentBytes {
		return bytes
	}
	return 0
}

// exceedsMaxLag reports whether the first dirty batch is older than max.compaction.lag.ms. It may have to read the
// batch: the timestamp of its index entry is only an upper bound, which rises when sorting merges the batch with newer
// ones.
func (d *dirtyPart) exceedsMaxLag(now time.Time) (late bool, err error) {
	limit := now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
	if d.cfg.MaxCompactionLag <= 0 || d.dirty == 0 || limit <= 0 {
		return false, nil
	}
	e, from := d.l.e, max(d.from, d.start)
	err = e.index.Entries(d.l.id, from, d.bound, func(first *stored.Entry) (bool, error) {
		if first.MaxTime < limit {
			late = first.MaxTime >= 0
			return false, nil
		}
		return false, e.walk(first, func(b kafkaproto.Batch, _ int64) (bool, error) {
			late = b.LastOffset() >= from && b.MaxTimestamp() >= 0 && int64(b.MaxTimestamp()) < limit
			return b.LastOffset() < from, nil
		})
	})
	if errors.Is(err, diskio.ErrUnlinked) {
		return false, nil // the batch was moved or deleted; the next iteration checks again
	}
	return late, e.handleIndexError(err)
}
