package log

import (
	"errors"
	"io/fs"
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// Kafka stores each partition in segment files, and deletes old records a whole segment at a time. This engine has no
// segment files, but its retention deletes at the same boundaries. This file computes where Kafka would have rolled
// each segment.
//
// The boundaries follow from the batches and three settings, so they need no storage, and are the same after a restart,
// after records are copied to other files, and on each replica. Kafka starts a new segment with a batch
// (LogSegment.shouldRoll) if
//
//   - the segment would grow beyond segment.bytes with it, or
//   - its largest timestamp is more than segment.ms above that of the segment's first batch, or
//   - its offsets are more than 2^31-1 above the segment's base offset.
//
// A walk that starts at a boundary finds the same later boundaries as one that started earlier. Retention advances the
// log start offset to a boundary, but DeleteRecords may put it in the middle of a segment. rareState.deletedPrefix then
// stores the size and timestamps of the deleted part, because the next boundary depends on them.

// resolveTime returns t, unless that is -1 (see stored.WrittenAt). It then returns the file's modification time.
func (files *fileTable) resolveTime(id uint32, t int64) (int64, error) {
	if t != -1 {
		return t, nil
	}
	f := files.lookup(id)
	if f == nil {
		return 0, diskio.ErrUnlinked
	}
	info, err := files.fs.VFS().Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, diskio.ErrUnlinked
	}
	if err != nil {
		return 0, asStorageError(err)
	}
	return stored.WrittenAt(info.ModTime().UnixMilli()), nil
}

// segmentWalk reads a log from its start and divides it into segments. It uses the totals in the index as far as
// possible, and reads the runs of a section, the entries of a run, or the batches of an entry, only if a segment may end
// inside. It holds no lock.
type segmentWalk struct {
	l      *Log
	cfg    *LogConfig
	sealed offset // see Log.sealed
	end    offset // of the log
	upTo   offset // the walk ends before the batch that contains this offset

	entries []stored.Entry // those that are not sealed

	segment stored.Segment
	closed  bool   // the segment accepts no further batch; see addLinked
	below   int64  // bytes of the segment that lie below the log's start
	next    offset // everything below has been added, or is below the log's start
	walked  int64  // bytes of the batches that were added

	total        int64  // walked plus the last result of following; 0: not measured
	totalChanges uint32 // Index.ChangeCount at that time

	// added is called after batches were added to segment. ended is called when segment is complete, because the batch
	// at next starts another one or the log ends there. It is not called for a segment below the log start offset. The
	// walk stops when either returns false. Either may be nil.
	added func() bool
	ended func() bool
}

// newSegmentWalk prepares a walk over the whole log, whose lock is held.
func newSegmentWalk(l *Log) *segmentWalk {
	w := &segmentWalk{l: l, cfg: l.cfg, sealed: l.sealed, end: l.next, upTo: math.MaxInt64, entries: l.unsealed.entries, next: l.start}
	if prefix := l.rare().deletedPrefix; prefix != nil {
		w.segment, w.below = *prefix, prefix.Bytes
	}
	return w
}

// skipTo makes the walk begin at a segment boundary above the log start. It must be called before run.
func (w *segmentWalk) skipTo(boundary offset) {
	w.next = boundary
	w.segment = stored.Segment{}
	w.below = 0
}

// following returns the exact size of the batches that the walk has not reached. It may have to read all their runs, and a deletion
// asks after each segment. So it measures again only if the index has changed, because compaction by key may then have removed batches.
func (w *segmentWalk) following() (int64, error) {
	changes := w.l.e.index.ChangeCount()
	if w.total > 0 && changes == w.totalChanges && changes%2 == 0 {
		return w.total - w.walked, nil
	}
	rest := segmentWalk{l: w.l, cfg: &noConfig, sealed: w.sealed, end: w.end, upTo: math.MaxInt64, entries: w.entries, next: w.next}
	if err := rest.run(); err != nil {
		return 0, err
	}
	w.total = w.walked + rest.walked
	w.totalChanges = changes
	return rest.walked, nil
}

// run reads the log and calls added and ended. If a rewrite moves records during the walk and their old file is unlinked, the error
// wraps diskio.ErrUnlinked, and the caller restarts.
func (w *segmentWalk) run() error {
	err := w.walk()
	if errors.Is(err, errStop) {
		return nil
	}
	return w.l.e.handleIndexError(err)
}

func (w *segmentWalk) walk() error {
	err := w.l.e.index.SummarizedRuns(w.l.id, w.next, w.sealed, w.addSection, func(r *stored.Run) (bool, error) { return true, w.addRun(r) })
	if err != nil {
		return err
	}
	for i := range w.entries {
		if err := w.addEntry(&w.entries[i]); err != nil {
			return err
		}
	}
	w.next = w.end
	return w.finish()
}

// runEntries calls fn with the valid entries of a run.
func (w *segmentWalk) runEntries(r *stored.Run, fn func(*stored.Entry) error) error {
	return w.l.e.index.Entries(w.l.id, r.Base, min(r.Last+1, w.sealed), func(e *stored.Entry) (bool, error) {
		e, err := w.l.e.validPart(e, w.sealed)
		if err != nil || e == nil {
			return false, err
		}
		return true, fn(e)
	})
}

// addSection adds a section if it belongs to the current segment as a whole, and reports whether it does.
func (w *segmentWalk) addSection(s *index.Section) (bool, error) {
	if s.Irregular || s.Base < w.next || !w.fits(s.Last, s.Bytes, s.MaxTime) {
		return false, nil
	}
	return true, w.add(s.Last, s.Bytes, s.MaxTime)
}

func (w *segmentWalk) addRun(r *stored.Run) error {
	if r.Base >= w.next && r.Last < w.sealed && !w.l.e.linked.has(r.File) {
		t, err := w.l.e.files.resolveTime(r.File, r.MaxTime)
		if err != nil {
			return err
		}
		if w.fits(r.Last, r.Bytes, t) {
			return w.add(r.Last, r.Bytes, t)
		}
	}
	return w.runEntries(r, w.addEntry)
}

func (w *segmentWalk) addEntry(e *stored.Entry) error {
	left := int64(e.Length)
	if e.Last < w.next {
		return nil
	}
	if w.l.e.linked.has(e.File) {
		return w.addLinked(e)
	}
	t, err := w.l.e.files.resolveTime(e.File, e.MaxTime)
	if err != nil {
		return err
	}
	if e.Base >= w.next && w.fits(e.Last, left, t) {
		return w.add(e.Last, left, t)
	}
	err = w.l.e.walk(e, func(b kafkaproto.Batch, _ int64) (bool, error) {
		if !hasOffsetsIn(b, e.Base, e.Last+1) { // the segment would end beyond its records
			if _, err := w.l.e.verifiedEnd(e, int64(e.Pos), nil, false); err != nil {
				return false, err
			}
		}
		if b.BaseOffset() >= w.next && w.fits(e.Last, left, t) {
			return false, w.add(e.Last, left, t)
		}
		size := batchSize(b)
		left -= size
		if b.LastOffset() < w.next {
			return true, nil
		}
		at := t
		if ts := int64(b.MaxTimestamp()); ts >= 0 {
			at = ts
		}
		return true, w.addBatch(b.BaseOffset(), b.LastOffset(), size, at)
	})
	if errors.Is(err, ErrCorrupt) && !errors.Is(err, diskio.ErrUnlinked) && left > 0 {
		return w.addBatch(max(e.Base, w.next), e.Last, left, t) // corrupt records expire like others
	}
	return err
}

// addBatch adds one batch. Kafka never divides a batch between segments.
func (w *segmentWalk) addBatch(base, last offset, size, at int64) error {
	if w.segment.Bytes > 0 && !w.fitsSegment(last, size, at) {
		w.next = base
		if err := w.finish(); err != nil {
			return err
		}
		w.segment, w.below = stored.Segment{}, 0
	}
	if last >= w.upTo {
		return errStop
	}
	if w.segment.Bytes == 0 {
		w.segment, w.closed = stored.Segment{Base: base, First: at, MaxTime: at}, false
	}
	return w.add(last, size, at)
}

// fits reports whether all batches up to last belong to the current segment, so that they can be added without reading
// them.
func (w *segmentWalk) fits(last offset, bytes, maxTime int64) bool {
	return last < w.upTo && w.segment.Bytes > 0 && w.fitsSegment(last, bytes, maxTime)
}

func (w *segmentWalk) fitsSegment(last offset, bytes, maxTime int64) bool {
	s := &w.segment
	if w.closed || w.cfg.SegmentBytes > 0 && s.Bytes+bytes > w.cfg.SegmentBytes || last-s.Base > math.MaxInt32 {
		return false
	}
	age := w.cfg.segmentTime()
	if age <= 0 || s.First >= 0 && maxTime < 0 {
		return true
	}
	return stored.Millis(maxTime)-stored.Millis(s.First) <= (age - w.jitter(age)).Milliseconds()
}

// jitter returns the time by which segment.jitter.ms shortens a segment. Kafka chooses it at random when it rolls the
// segment. This engine uses a hash of the segment's base offset, so that every walk gets the same value.
func (w *segmentWalk) jitter(age time.Duration) time.Duration {
	limit := min(w.cfg.SegmentJitter, age).Milliseconds()
	if limit <= 0 {
		return 0
	}
	return time.Duration(w.segment.Hash(w.l.id)%uint64(limit)) * time.Millisecond
}

func (w *segmentWalk) add(last offset, bytes, maxTime int64) error {
	s := &w.segment
	s.Bytes += bytes
	s.MaxTime = max(s.MaxTime, maxTime)
	w.walked += bytes
	w.next = last + 1
	if w.added != nil && !w.added() {
		return errStop
	}
	return nil
}

func (w *segmentWalk) finish() error {
	if w.ended != nil && w.segment.Bytes > w.below && !w.ended() {
		return errStop
	}
	return nil
}

// segmentTime returns the age at which a segment rolls (Kafka's LogConfig.maxSegmentMs). Zero or less means no limit.
func (c *LogConfig) segmentTime() time.Duration {
	if lag := c.MaxCompactionLag; c.Compact && lag > 0 && (c.SegmentTime <= 0 || lag < c.SegmentTime) {
		return lag
	}
	return c.SegmentTime
}

// segmentBelow returns the part below an offset of the segment that contains it. It returns nil if a segment starts
// there, or if the records are unreadable.
func (l *Log) segmentBelow(to offset) *stored.Segment {
	for retries := 0; retries < maxRetries; retries++ {
		l.mu.Lock()
		if to <= l.start || to > l.next || l.usable() != nil {
			l.mu.Unlock()
			return nil
		}
		w := newSegmentWalk(l)
		l.mu.Unlock()
		w.upTo = to
		err := w.run()
		if err == nil && w.segment.Bytes > 0 && !w.closed {
			return &w.segment
		}
		if !errors.Is(err, diskio.ErrUnlinked) {
			return nil // unreadable records must remain deletable
		}
	}
	return nil
}
