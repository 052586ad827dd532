package log

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/compaction"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// Compaction by key (Kafka's log cleaner) keeps only the last record of each key in a log with LogConfig.Compact.
//
// The log is copied from its start to sorted files, without the records that a later one with the same key supersedes.
// clean_plan.go finds the logs that are due, package compaction selects the records, and copy.go copies them. The new runs are
// marked as cleaned, so the index itself records how far a log is cleaned, and no cleaner checkpoint is needed.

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

// TombstoneLimiter is a ReplicaChecker that also keeps tombstones and markers for a copy outside the cluster.
type TombstoneLimiter interface {
	// TombstoneLimit returns the first offset at which they must not expire. The log's lock is not held.
	TombstoneLimit(kafkaproto.TopicPartition) kafkaproto.Offset
}

// CleanedEnd returns the first offset in [from, upTo] that compaction by key has not cleaned.
func (l *Log) CleanedEnd(from, upTo kafkaproto.Offset) (kafkaproto.Offset, error) {
	end := from
	err := l.e.index.Runs(l.id, from, upTo, func(r *stored.Run) (bool, error) {
		if r.Cleaned {
			end = min(r.Last+1, upTo)
		}
		return r.Cleaned, nil
	})
	return end, err
}

// mapBytes returns the size of the map for the keys of the dirty part.
func (d *dirtyPart) mapBytes(e *Engine) int64 {
	keys := min(int64(d.bound-d.from), d.dirty)
	return min(keys*compaction.SlotBytes*10/9+1024, max(e.rewrite.cleaner.mapBytes(), compaction.SlotBytes*16))
}

// clean reads the keys of the dirty part, and returns the runs to copy, with the filter that removes records.
func (j *job) clean(d *dirtyPart) ([]copyTask, error) {
	d.start = d.l.Ends().Local
	m, end, err := j.keys(d)
	if err != nil {
		return nil, err
	}
	d.l.mu.Lock()
	err = d.l.load()
	rules := compaction.Rules{
		Now: kafkaproto.Timestamp(j.e.env.Clock.Now().UnixMilli()), DeleteRetention: d.cfg.DeleteRetention, Bound: d.bound,
	}
	if err == nil {
		rules.Last = d.l.state.Producers().LastRecords()
	}
	d.l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rules.ReplicaLags = d.cfg.Replicas != nil && !d.cfg.Replicas.FullyReplicated(d.l.id)
	if limiter, ok := d.cfg.Replicas.(TombstoneLimiter); ok {
		rules.ExpiryLimit = new(limiter.TombstoneLimit(d.l.id))
	}
	pass := compaction.NewPass(m, rules)
	aborted := abortedLoader{l: d.l, bound: d.bound}
	filter := func(b kafkaproto.Batch) (kafkaproto.Batch, error) {
		if d.cancelled() {
			return nil, errStop
		}
		if err := aborted.loadFor(b, pass.ExpectAborted); err != nil {
			return nil, err
		}
		out, err := pass.Filter(b)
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

// unlessOutdated returns the error of a pass, or errStop if the log has lost records at either end since the pass began. The log
// drops their aborted transactions, so the pass may have missed some, which is not corruption. The next iteration starts over.
func (d *dirtyPart) unlessOutdated(err error) error {
	if errors.Is(err, compaction.ErrAbortNotListed) && (d.l.Ends().Local != d.start || d.cancelled()) {
		return errStop
	}
	return err
}

// keys builds the offset map for the dirty part, and returns the offset at which the map ends. That is before the end
// of the dirty part if not all keys fit. The map grows until at least one batch fits.
func (j *job) keys(d *dirtyPart) (m *compaction.Map, end offset, err error) {
	var salt [16]byte
	j.e.env.Rand.Read(salt[:])
	unreadable := false // the dirty part has such a batch
	mapBytes := d.mapBytes(j.e)
	m = compaction.NewMap(int(mapBytes))
	for {
		end = d.bound
		m.OmitUnreadable = unreadable
		if err := m.Begin(d.from, salt, nil); err != nil {
			return nil, 0, err
		}
		aborted := abortedLoader{l: d.l, bound: d.bound}
		all := copyTask{SortedRun: datafile.SortedRun{Log: d.l.id, First: d.from, Last: d.bound - 1}, skipBelow: d.start}
		for i := range d.runs {
			all.sources = append(all.sources, &source{Run: d.runs[i]})
		}
		full := false
		err := j.read([]copyTask{all}, func(_ *copyTask, b kafkaproto.Batch, _ *format.FrameHeader) (err error) {
			if err := aborted.loadFor(b, m.ExpectAborted); err != nil {
				return err
			}
			if full, err = m.Add(b); full {
				end = b.BaseOffset()
				return errStop
			}
			unreadable = unreadable || err != nil && b.Unreadable()
			return d.unlessOutdated(err)
		})
		switch {
		case unreadable && !m.OmitUnreadable:
			continue // the map may have keys of that batch
		case full && end > d.from:
			return m, end, nil
		case full:
			mapBytes *= 2 // not even one batch fits
			m = compaction.NewMap(int(mapBytes))
			continue
		case err != nil:
			return nil, 0, err
		}
		m.SkipTo(d.bound)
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
		if r.Base >= end {
			break
		}
		n := len(tasks)
		if n == 0 || tasks[n-1].bytes+r.Bytes > d.l.e.opts.SortedFileBytes {
			tasks = append(tasks, copyTask{
				SortedRun: datafile.SortedRun{Log: d.l.id, Incarnation: d.incarnation, First: next},
				class:     d.cfg.class(), filter: filter, cancelled: d.cancelled, skipBelow: d.start,
			})
			n++
		}
		last := &tasks[n-1]
		last.extend(&r)
		last.Cleaned = true
		next = r.Last + 1
		if end <= r.Last {
			rest := *last
			rest.First, rest.Cleaned, rest.bytes, rest.sameFile = end, r.Cleaned, 0, true
			rest.sources = last.sources[len(last.sources)-1:]
			last.Last = end - 1
			tasks = append(tasks, rest)
			break
		}
	}
	return tasks
}
