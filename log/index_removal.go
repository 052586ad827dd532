package log

// How a large deletion leaves the index without delaying seals
//
// Removing a run means reading it, to lower the live bytes of its file. Half of a large directory has millions of runs, and appends would
// block if one seal read them all. So a seal removes the runs of logs only until it has read indexLimits.changeRuns. For the other logs it
// stores the new log start offset and a pending removal, and leaves their runs and entries, as they are between a deletion and its seal.
// Jobs that alternate with seals then complete the removals. A later seal completes one itself if the log is truncated or created again,
// and so does the installation of a copy that compaction by key has made.
//
// A clean shutdown completes all removals. After a crash, a release up to 0.7.0 must not mistake the remaining runs for those of a new log.
// So a deleted log keeps a meta without an incarnation. Those releases delete such a log when they start (replay.deleteUncreated).

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// pendingRemoval describes the runs that the index still has below a log's start offset. A higher value includes the lower ones.
type pendingRemoval uint8

const (
	removalNone    pendingRemoval = iota
	removalExpired                // they have merely expired (expiry.go)
	removalDeleted
	removalLog // the log was deleted, and its meta is stored.DeletedMeta
)

// pendingRemovals holds those of an index.
type pendingRemovals struct {
	mu   sync.Mutex
	logs map[tp]pendingRemoval
}

func (d *pendingRemovals) of(id tp) pendingRemoval {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[id]
}

func (d *pendingRemovals) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.logs)
}

func (d *pendingRemovals) apply(changed map[tp]pendingRemoval) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, pending := range changed {
		d.logs[id] = pending
		if pending == removalNone {
			delete(d.logs, id)
		}
	}
}

// loadRemovals loads the pending removals of logs that exist. If an older release has completed one, repeating it changes nothing.
func (x *index) loadRemovals() error {
	return x.scan([]byte{indexkey.Removal}, []byte{indexkey.Removal + 1}, func(k, v []byte) (bool, error) {
		id, err := indexkey.DecodeLog(k)
		if err != nil || len(v) != 1 || pendingRemoval(v[0]) != removalExpired && pendingRemoval(v[0]) != removalDeleted {
			return false, indexkey.ErrMalformed
		}
		x.removals.apply(map[tp]pendingRemoval{id: max(pendingRemoval(v[0]), x.removals.of(id))})
		return true, nil
	})
}

// pendingRemoval returns that of a log after the change so far.
func (b *indexChange) pendingRemoval(id tp) pendingRemoval {
	if pending, changed := b.removals[id]; changed {
		return pending
	}
	return b.s.e.index.removals.of(id)
}

// noteRunRead counts a run that the change has read.
func (b *indexChange) noteRunRead() {
	b.runsRead++
	if b.runsRead%entriesPerYield == 0 {
		b.s.worker.Yield()
	}
}

// isFull reports whether the change should leave further logs to another one.
func (b *indexChange) isFull() bool { return b.runsRead >= b.s.e.opts.indexLimits.changeRuns }

// removeObsoleteKeys removes the keys that the sealed file has invalidated: all keys of a deleted log, those below a
// new log start offset, and those of truncated offsets.
func (b *indexChange) removeObsoleteKeys(c *capture) error {
	ch, id := &c.changes, c.log.id
	pending := b.pendingRemoval(id)
	switch {
	case b.deleted[id]:
		return nil // the capture of the log's deletion has removed everything already
	case pending == removalLog:
		return b.completeRemoval(id) // c belongs to a new log with that ID
	case !ch.deleted && !ch.started && ch.truncated < 0 && (pending == removalNone || !ch.untiered):
		return nil
	}
	oldStart, err := b.s.e.index.logStart(id)
	if err != nil {
		return err
	}
	if (ch.deleted || ch.erased) && oldStart > 0 {
		b.erased |= catalog.TopicSetOf(id)
	}
	// A recovery runs no jobs. endTieredDelays needs to know all files with expired records.
	mayWait := b.isFull() && b.s.running
	switch {
	case mayWait && ch.deleted:
		b.deferLog(id)
		return nil
	case mayWait && ch.truncated < 0 && !ch.untiered && c.start > oldStart:
		b.deferStart(c, pending)
		return nil
	}
	return b.removeRuns(c, oldStart)
}

func (b *indexChange) deferLog(id tp) {
	b.removals[id] = removalLog
	for _, kind := range indexkey.LogKinds {
		if kind != indexkey.Entry && kind != indexkey.Run {
			b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
		}
	}
	b.set(indexkey.OfLog(nil, indexkey.Meta, id), stored.DeletedMeta.Encode())
}

func (b *indexChange) deferStart(c *capture, pending pendingRemoval) {
	id := c.log.id
	pending = max(pending, removalExpired)
	if c.changes.erased {
		pending = removalDeleted
	}
	b.removals[id] = pending
	b.set(indexkey.OfLog(nil, indexkey.Removal, id), []byte{byte(pending)})
	for _, kind := range []byte{indexkey.Aborted, indexkey.Hole} {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, c.start))
	}
}

// completeRemoval removes the runs that a log has left in the index.
func (b *indexChange) completeRemoval(id tp) error {
	c := &capture{log: &Log{id: id}, changes: noChanges}
	if b.pendingRemoval(id) == removalLog {
		c.changes.deleted = true
		b.set(indexkey.OfLog(nil, indexkey.Meta, id), nil) // this very change may have set it
	}
	start, err := b.s.e.index.logStart(id)
	if err != nil {
		return err
	}
	return b.removeRuns(c, start)
}

// A change that completes removals may rewrite the keys of all files, so it reads this many times indexLimits.changeRuns unless a seal is waiting.
const changesPerCompletion = 16

// completeRemovals completes as many removals as one change may read. A log whose runs cannot be read does not hold up the others.
func (s *sealer) completeRemovals() (skipped error) {
	d := &s.e.index.removals
	d.mu.Lock()
	ids := slices.SortedFunc(maps.Keys(d.logs), tp.Compare)
	d.mu.Unlock()
	for len(ids) > 0 {
		b := s.newChange()
		added, err := b.addRemovals(ids)
		switch {
		case err == nil:
			return errors.Join(skipped, b.commitRemovals())
		case added > 0:
			ids = ids[:added] // the change is incomplete, so it is built again
		default:
			ids = ids[1:]
		}
		skipped = cmp.Or(skipped, err)
	}
	return skipped
}

// addRemovals adds logs to the change until it is full. It returns how many have succeeded.
func (b *indexChange) addRemovals(ids []tp) (added int, _ error) {
	for _, id := range ids {
		if err := b.completeRemoval(id); err != nil {
			return added, err
		}
		added++
		_, sealWaits := b.s.progress()
		if b.isFull() && (sealWaits || b.runsRead >= changesPerCompletion*b.s.e.opts.indexLimits.changeRuns) {
			break
		}
	}
	return added, nil
}

func (b *indexChange) commitRemovals() error {
	if len(b.removals) == 0 {
		return nil
	}
	if err := b.resolveDeletions(); err != nil {
		return err
	}
	return b.commit()
}

// completeRemovalsOfCleaned completes those of the logs that compaction by key has copied to the files. A pass claims all offsets from 0 on,
// but reads only those from the log start offset on, so checkCopies would reject it while the index has lower ones.
func (s *sealer) completeRemovalsOfCleaned(files []*sortedFile) error {
	s.worker.Resume()
	b := s.newChange()
	for _, f := range files {
		for i := range f.tasks {
			m := &f.tasks[i]
			if m.filter == nil || b.pendingRemoval(m.log) == removalNone {
				continue
			}
			if err := b.completeRemoval(m.log); err != nil {
				return err
			}
		}
	}
	return b.commitRemovals()
}

// queueUpkeep queues the job that completes removals and derives summaries, if it has work. Only removals may use the
// reserve of a full disk. sealer.mu is held.
func (s *sealer) queueUpkeep() {
	x := s.e.index
	if !s.upkeepQueued && (x.removals.count() > 0 || !s.closed && !s.e.Full() && x.summaries.anyDue()) {
		s.upkeepQueued = true
		s.jobs = append(s.jobs, s.upkeep)
	}
}

// upkeep makes one change, and queues itself again. After an error it waits for sealer.retry.
func (s *sealer) upkeep() {
	s.worker.Resume()
	var err error
	if s.e.index.removals.count() > 0 {
		err = retryRepaired(s.completeRemovals)
	} else {
		err = s.summarize()
	}
	if err != nil && s.e.Failed() == nil {
		s.e.reportRetriable("update the index", s.e.handleIndexError(err))
	}
	s.checkLive(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upkeepQueued = false
	if err == nil {
		s.queueUpkeep()
	}
}
