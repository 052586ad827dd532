package log

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Compaction by key (Kafka's log cleaner) keeps only the last record of each key in a log with LogConfig.Compact.
//
// The log is copied from its start to sorted files, without the records that a later one with the same key supersedes.
// clean_pass.go selects the records, and copy.go copies them. The new runs are marked as cleaned, so the index itself
// records how far a log is cleaned, and no cleaner checkpoint is needed.

// ReplicaChecker informs compaction about a log's other replicas. Tombstones and transaction markers do not expire
// while a replica lags. That replica may have the older records, and would then keep a deleted key forever, or treat an
// aborted transaction as open or committed. Implementations must be comparable.
type ReplicaChecker interface {
	// FullyReplicated reports whether every replica has all records below the high watermark. The log's lock is not held.
	FullyReplicated(kafkaproto.TopicPartition) bool
}

// CompactionLimiter is a ReplicaChecker that also limits how far compaction proceeds.
type CompactionLimiter interface {
	// CompactionLimit returns the first offset that compaction must not read. The log's lock is not held.
	CompactionLimit(kafkaproto.TopicPartition) kafkaproto.Offset
}

// dirtyPart describes how much of a log is cleaned, and how much is cleanable.
type dirtyPart struct {
	l           *Log
	cfg         LogConfig
	incarnation uint64
	truncations uint32
	start       offset
	runs        []run  // from the log's start up to bound
	from        offset // first offset that is not cleaned
	bound       offset // first uncleanable offset
	clean       int64  // bytes below from
	dirty       int64  // bytes in [from, bound)
	waiting     int64  // bytes that would be cleanable if they were sealed
	overdue     bool   // some of the waiting records are older than max.compaction.lag.ms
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

// due returns the logs that should be cleaned now, the dirtiest first. waiting reports that sealing the active file
// would make more data cleanable. Unreadable logs are omitted, and skipped is the first such error.
func (c *cleaner) due(logs []*Log) (due []dirtyPart, waiting bool, skipped error) {
	now := c.e.env.Clock.Now()
	unreadable := func(r run) bool { return c.e.rewrite.faults.isUnreadable(r.file, now) }
	for _, l := range logs {
		d, err := c.dirtyPart(l, now)
		if err != nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		if d == nil || slices.ContainsFunc(d.runs, unreadable) {
			continue
		}
		late, err := d.exceedsMaxLag(now)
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

// dirtyPart determines the cleanable part of a log: the closed segments (clean_segments.go), or else the whole runs,
// that are below the last stable offset and older than min.compaction.lag.ms. It returns nil if the log is not
// compacted by key, or if its compaction is paused.
func (c *cleaner) dirtyPart(l *Log, now time.Time) (*dirtyPart, error) {
	l.mu.Lock()
	if !l.cfg.Compact || l.rare().cleanPauses > 0 {
		l.mu.Unlock()
		return nil, nil
	}
	d := &dirtyPart{l: l, truncations: l.truncations}
	d.cfg, d.incarnation, d.start = *l.cfg, l.incarnation, l.start
	usable := l.dead == nil && !l.deleting && l.created && l.rare().quarantined == 0 && len(l.rare().holes) == 0
	high, sealed, end := l.high, l.sealed, l.written
	if usable && len(l.unsealed.entries) > 0 {
		d.waiting = l.rolledBytes(now)
		d.overdue = d.cfg.MaxCompactionLag > 0 && millis(l.unsealed.entries[0].maxTime) < now.Add(-d.cfg.MaxCompactionLag).UnixMilli()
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
	return d, c.e.handleIndexError(err)
}

// add adds the part of the next run that lies below bound. bytes is the size of that part.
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

// CleanedEnd returns the first offset in [from, upTo] that compaction by key has not cleaned.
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

// rolledBytes returns the size of the unsealed records if their age or size would have made Kafka roll a segment.
// Otherwise it returns 0, because Kafka does not clean the active segment. The lock is held.
func (l *Log) rolledBytes(now time.Time) int64 {
	age := l.cfg.segmentTime()
	bytes := payloadBytes(l.unsealed.entries)
	old := age > 0 && millis(l.unsealed.entries[0].maxTime) <= now.Add(-age).UnixMilli()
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
		return false, nil // the batch was moved or deleted; the next iteration checks again
	}
	return late, e.handleIndexError(err)
}

// mapBytes returns the size of the map for the keys of the dirty part.
func (d *dirtyPart) mapBytes(e *Engine) int64 {
	keys := min(int64(d.bound-d.from), d.dirty)
	return min(keys*cleanSlotBytes*10/9+1024, max(e.rewrite.cleaner.mapBytes(), cleanSlotBytes*16))
}

// clean reads the keys of the dirty part, and returns the runs to copy, with the filter that removes records.
func (j *job) clean(d *dirtyPart) ([]copyTask, error) {
	aborted, err := d.l.Aborted(d.start, d.bound)
	if err != nil {
		return nil, err
	}
	// The log drops aborted transactions below its start offset, which may have advanced. So the start offset is read
	// after them.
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
	return d.copyTasks(end, filter), nil
}

// cancelled reports whether compaction is paused, or the log was truncated since the pass began. The map may then have keys of records that
// no longer exist.
func (d *dirtyPart) cancelled() bool {
	d.l.mu.Lock()
	defer d.l.mu.Unlock()
	return d.l.truncations != d.truncations || d.l.rare().cleanPauses > 0
}

// unlessOutdated returns the error of a pass, or errStop if the log start offset has advanced since the pass began. The
// pass may then have missed markers, which is not corruption. The next iteration starts over.
func (d *dirtyPart) unlessOutdated(err error) error {
	if errors.Is(err, errAbortNotListed) && d.l.Ends().Local != d.start {
		return errStop
	}
	return err
}

// keys builds the offset map for the dirty part, and returns the offset at which the map ends. That is before the end
// of the dirty part if not all keys fit. The map grows until at least one batch fits.
func (j *job) keys(d *dirtyPart, aborted []AbortedTxn) (m *cleanMap, end offset, err error) {
	var salt [16]byte
	j.e.env.Rand.Read(salt[:])
	unreadable := false // the dirty part has such a batch
	for mapBytes := d.mapBytes(j.e); ; {
		m, end = newCleanMap(int(mapBytes)), d.bound
		m.omitUnreadable = unreadable
		if err := m.begin(d.from, salt, aborted); err != nil {
			return nil, 0, err
		}
		all := copyTask{sortedRun: sortedRun{log: d.l.id, first: d.from, last: d.bound - 1}, skipBelow: d.start}
		for i := range d.runs {
			all.sources = append(all.sources, &source{run: d.runs[i]})
		}
		full := false
		err := j.read([]copyTask{all}, func(_ *copyTask, b kafkaproto.Batch, _ *frameHeader) (err error) {
			if full, err = m.add(b); full {
				end = b.BaseOffset()
				return errStop
			}
			unreadable = unreadable || err != nil && b.Unreadable()
			return d.unlessOutdated(err)
		})
		switch {
		case unreadable && !m.omitUnreadable:
			continue // the map may have keys of that batch
		case full && end > d.from:
			return m, end, nil
		case full:
			mapBytes *= 2 // not even one batch fits
			continue
		case err != nil:
			return nil, 0, err
		}
		m.skipTo(d.bound)
		return m, end, nil
	}
}

// copyTasks returns the runs to copy through filter, which are cleaned up to end. If end is inside an old run, the
// remainder of that run is copied to the same file, but this pass does not mark it as cleaned.
func (d *dirtyPart) copyTasks(end offset, filter func(kafkaproto.Batch) (kafkaproto.Batch, error)) []copyTask {
	var tasks []copyTask
	next := offset(0)
	for i := range d.runs {
		r := d.runs[i]
		if r.base >= end {
			break
		}
		n := len(tasks)
		if n == 0 || tasks[n-1].bytes+r.bytes > d.l.e.opts.SortedFileBytes {
			tasks = append(tasks, copyTask{
				sortedRun: sortedRun{log: d.l.id, incarnation: d.incarnation, first: next},
				class:     d.cfg.class(), filter: filter, cancelled: d.cancelled, skipBelow: d.start,
			})
			n++
		}
		last := &tasks[n-1]
		last.extend(&r)
		last.cleaned = true
		next = r.last + 1
		if end <= r.last {
			rest := *last
			rest.first, rest.cleaned, rest.bytes, rest.sameFile = end, r.cleaned, 0, true
			rest.sources = last.sources[len(last.sources)-1:]
			last.last = end - 1
			tasks = append(tasks, rest)
			break
		}
	}
	return tasks
}
