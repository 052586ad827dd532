package log

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Compaction by key (Kafka's log cleaner): of the records of a log with LogConfig.Compact only the last one of each key stays.
//
// The log is copied from its start to sorted files, without the records that have a later one with the same key. clean_pass.go decides
// which these are; copy.go copies. The new runs are marked as cleaned. So the index knows how far a log is cleaned, and no other
// state has to be stored.

// ReplicaChecker tells compaction about a log's other replicas. Tombstones and transaction markers don't expire while one of them lags:
// it may have the older records, and would then keep a deleted key forever, or take an aborted transaction for open or committed.
// Implementations must be comparable.
type ReplicaChecker interface {
	// FullyReplicated reports whether every replica has all records below the high watermark. The log's lock is not held.
	FullyReplicated(kafkaproto.TopicPartition) bool
}

// CompactionLimiter is a ReplicaChecker that also holds compaction back.
type CompactionLimiter interface {
	// CompactionLimit returns the first offset that compaction must not read. The log's lock is not held.
	CompactionLimit(kafkaproto.TopicPartition) kafkaproto.Offset
}

// dirtyPart describes how much of a log is cleaned and how much could be.
type dirtyPart struct {
	l           *Log
	cfg         LogConfig
	incarnation uint64
	truncations uint32
	start       offset
	runs        []run  // from the log's start up to bound
	from        offset // first offset that is not cleaned
	bound       offset // first offset that may not be cleaned yet
	clean       int64  // bytes below from
	dirty       int64  // bytes from there up to bound
	waiting     int64  // bytes that could be cleaned if they were sealed
	overdue     bool   // some of the waiting records are older than max.compaction.lag.ms
}

// ratio is the share of bytes that are not cleaned. withWaiting includes those that are not sealed.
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

// due returns the logs that should be cleaned now, the dirtiest first. waiting tells that there would be more of them if the active
// file was sealed. A log that cannot be read is left out, and skipped is the first such error.
func (c *cleaner) due(logs []*Log) (due []dirtyPart, waiting bool, skipped error) {
	now := c.e.env.Clock.Now()
	unreadable := func(r run) bool { return c.e.compact.faults.isUnreadable(r.file, now) }
	for _, l := range logs {
		d, err := c.dirtyPart(l, now)
		if err != nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		if d == nil || slices.ContainsFunc(d.runs, unreadable) {
			continue
		}
		late, err := d.late(now)
		if err != nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		if d.dirty > 0 && (late || d.ratio(false) > d.cfg.MinDirtyRatio) {
			due = append(due, *d)
			waiting = waiting || d.waiting > 0 // so that the pass ends at a segment boundary
		} else if d.waiting > 0 && (d.overdue || d.ratio(true) > d.cfg.MinDirtyRatio) {
			waiting = true
		}
	}
	slices.SortStableFunc(due, func(a, b dirtyPart) int { return cmp.Compare(b.ratio(false), a.ratio(false)) })
	return due, waiting, skipped
}

// dirtyPart finds out how much of a log can be cleaned: closed segments (clean_segments.go), or else whole runs, below the last stable
// offset that are older than min.compaction.lag.ms. It returns nil if the log is not compacted by key, or is paused.
func (c *cleaner) dirtyPart(l *Log, now time.Time) (*dirtyPart, error) {
	l.mu.Lock()
	if !l.cfg.Compact || l.rare().cleanPauses > 0 {
		l.mu.Unlock()
		return nil, nil
	}
	d := &dirtyPart{l: l, truncations: l.truncations}
	d.cfg, d.incarnation, d.start = *l.cfg, l.incarnation, l.start
	usable := l.dead == nil && !l.deleting && l.created && l.quarantined == 0 && len(l.rare().holes) == 0
	high, sealed, end := l.high, l.sealed, l.written
	if usable && len(l.unsealed.entries) > 0 {
		d.waiting = l.rolled(now)
		d.overdue = d.cfg.MaxCompactionLag > 0 && millis(l.unsealed.entries[0].maxTime) < now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
	}
	l.mu.Unlock()
	if !usable || c.e.compact.faults.isCorrupt(l) {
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
	cleaned := true
	err = c.e.index.runs(l.id, d.start, limit, func(r *run) (bool, error) {
		cleaned = cleaned && r.cleaned
		if r.last >= limit || !cleaned && d.cfg.MinCompactionLag > 0 && millis(r.maxTime) > lag {
			return false, nil
		}
		overdue := d.cfg.MaxCompactionLag > 0 && millis(r.maxTime) < now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
		if c.e.linked.has(r.file) && r.last+1 == end && !overdue {
			return false, nil // Kafka's active segment, as long as nothing follows it
		}
		d.add(r, r.bytes, r.last+1)
		return true, nil
	})
	return d, c.e.indexDamage(err)
}

// add adds the part of the next run that lies below bound and has that many bytes.
func (d *dirtyPart) add(r *run, bytes int64, bound offset) {
	switch {
	case d.dirty > 0:
		d.dirty += bytes
	case r.cleaned:
		d.clean += bytes
	default:
		d.from = r.base
		d.dirty = bytes
	}
	d.runs = append(d.runs, *r)
	d.bound = bound
}

// CleanedEnd returns the first offset between two offsets that compaction by key has not cleaned.
func (l *Log) CleanedEnd(from, upTo kafkaproto.Offset) (kafkaproto.Offset, error) {
	end := from
	err := l.e.index.runs(l.id, from, upTo, func(r *run) (bool, error) {
		if r.cleaned {
			end = min(r.last+1, upTo)
		}
		return r.cleaned, nil
	})
	return end, err
}

// rolled returns the bytes that are not sealed, if Kafka would have begun a new segment since, because of their age or size. Otherwise
// it returns 0: Kafka does not clean the active segment. The lock is held.
func (l *Log) rolled(now time.Time) int64 {
	age := l.cfg.segmentTime()
	bytes := payloadBytes(l.unsealed.entries)
	old := age > 0 && millis(l.unsealed.entries[0].maxTime) <= now.Add(-age).UnixMilli()
	if old || l.cfg.SegmentBytes > 0 && bytes >= l.cfg.SegmentBytes {
		return bytes
	}
	return 0
}

// late tells whether the first batch that is not cleaned is older than max.compaction.lag.ms. The time of its index entry is only an
// upper bound, which rises when sorting joins the batch with newer ones.
func (d *dirtyPart) late(now time.Time) (late bool, err error) {
	limit := now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
	if d.cfg.MaxCompactionLag <= 0 || d.dirty == 0 || limit <= 0 {
		return false, nil
	}
	e, from := d.l.e, max(d.from, d.start)
	err = e.index.entries(d.l.id, from, d.bound, func(first *entry) (bool, error) {
		if first.maxTime < limit {
			late = first.maxTime >= 0
			return false, nil
		}
		return false, e.walk(first, func(b kafkaproto.Batch, _ int64) (bool, error) {
			late = b.LastOffset() >= from && b.MaxTimestamp() >= 0 && int64(b.MaxTimestamp()) < limit
			return b.LastOffset() < from, nil
		})
	})
	if errors.Is(err, errUnlinked) {
		return false, nil // the batch was moved or deleted; the next round looks again
	}
	return late, e.indexDamage(err)
}

// mapBytes is the size of the map for the keys of the dirty part.
func (d *dirtyPart) mapBytes(e *Engine) int64 {
	keys := min(int64(d.bound-d.from), d.dirty)
	return min(keys*cleanSlotBytes*10/9+1024, max(e.compact.cleaner.mapBytes(), cleanSlotBytes*16))
}

// clean reads the keys of the dirty part, and returns the runs to copy, with the filter that removes records.
func (j *job) clean(d *dirtyPart) ([]move, error) {
	aborted, err := d.l.Aborted(d.start, d.bound)
	if err != nil {
		return nil, err
	}
	// The log forgets aborted transactions below its start, which may have moved. So the start is read after them.
	d.start = d.l.Ends().Local
	m, end, err := j.keys(d, aborted)
	if err != nil {
		return nil, err
	}
	d.l.mu.Lock()
	err = d.l.load()
	rules := cleanRules{
		now: kafkaproto.Timestamp(j.e.env.Clock.Now().UnixMilli()), deleteRetention: d.cfg.DeleteRetention,
		aborted: aborted, bound: d.bound,
	}
	if err == nil {
		rules.last = d.l.state.producers().lastRecords()
	}
	d.l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rules.replicaLags = d.cfg.Replicas != nil && !d.cfg.Replicas.FullyReplicated(d.l.id)
	pass := newCleanPass(m, rules)
	filter := func(b kafkaproto.Batch) (kafkaproto.Batch, error) {
		if d.cancelled() {
			return nil, errStop
		}
		out, err := pass.batch(b)
		if err == nil {
			j.e.counts.cleaned.Add(int64(len(b)))
			j.e.counts.cleanedAway.Add(int64(len(b) - len(out)))
		}
		return out, d.unlessOutdated(err)
	}
	return d.moves(end, filter), nil
}

// cancelled reports whether compaction is paused, or the log was truncated since the pass began. The map may then have keys of records that
// no longer exist.
func (d *dirtyPart) cancelled() bool {
	d.l.mu.Lock()
	defer d.l.mu.Unlock()
	return d.l.truncations != d.truncations || d.l.rare().cleanPauses > 0
}

// unlessOutdated returns the error of a pass, or errStop if the log start has moved since the pass began. The pass may then have missed
// markers, which is no corruption. The next round starts over.
func (d *dirtyPart) unlessOutdated(err error) error {
	if errors.Is(err, errAbortNotListed) && d.l.Ends().Local != d.start {
		return errStop
	}
	return err
}

// keys fills a map with the keys of the dirty part up to end. If the map has no room for all keys, end is before the end of the dirty
// part. There is room for at least one batch.
func (j *job) keys(d *dirtyPart, aborted []AbortedTxn) (m *cleanMap, end offset, err error) {
	var salt [16]byte
	j.e.env.Rand.Read(salt[:])
	for room := d.mapBytes(j.e); ; room *= 2 {
		m, end = newCleanMap(int(room)), d.bound
		if err := m.begin(d.from, salt, aborted); err != nil {
			return nil, 0, err
		}
		all := move{sortedRun: sortedRun{log: d.l.id, first: d.from, last: d.bound - 1}, skipBelow: d.start}
		for i := range d.runs {
			all.sources = append(all.sources, &source{run: d.runs[i]})
		}
		full := false
		err := j.read([]move{all}, func(_ *move, b kafkaproto.Batch, _ *frameHeader) (err error) {
			if full, err = m.add(b); full {
				end = b.BaseOffset()
				return errStop
			}
			return d.unlessOutdated(err)
		})
		switch {
		case full && end > d.from:
			return m, end, nil
		case full:
			continue // not even one batch fits: try a larger map
		case err != nil:
			return nil, 0, err
		}
		m.skipTo(d.bound)
		return m, end, nil
	}
}

// moves returns the runs to copy through filter. They are cleaned up to end. If end is inside an old run, the rest of that run is
// copied too, to the same file, and is not marked as cleaned by this pass.
func (d *dirtyPart) moves(end offset, filter func(kafkaproto.Batch) (kafkaproto.Batch, error)) []move {
	var moves []move
	next := offset(0)
	for i := range d.runs {
		r := d.runs[i]
		if r.base >= end {
			break
		}
		n := len(moves)
		if n == 0 || moves[n-1].bytes+r.bytes > d.l.e.opts.SortedFileBytes {
			moves = append(moves, move{
				sortedRun: sortedRun{log: d.l.id, incarnation: d.incarnation, first: next},
				class:     d.cfg.class(), filter: filter, cancelled: d.cancelled, skipBelow: d.start,
			})
			n++
		}
		last := &moves[n-1]
		last.extend(&r)
		last.cleaned = true
		next = r.last + 1
		if end <= r.last {
			rest := *last
			rest.first, rest.cleaned, rest.bytes, rest.sameFile = end, r.cleaned, 0, true
			rest.sources = last.sources[len(last.sources)-1:]
			last.last = end - 1
			moves = append(moves, rest)
			break
		}
	}
	return moves
}
