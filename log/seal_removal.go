package log

// When the sealer defers the removal of runs, and how it completes removals. internal/index/removal.go has the design.

import (
	"cmp"
	"errors"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/index"
)

// removeObsoleteKeys removes the keys that the sealed file has invalidated: all keys of a deleted log, those below a
// new log start offset, and those of truncated offsets.
func (b *indexChange) removeObsoleteKeys(c *capture) error {
	ch, id := &c.changes, c.log.id
	pending := b.PendingRemoval(id)
	switch {
	case b.deleted[id]:
		return nil // the capture of the log's deletion has removed everything already
	case pending == index.RemovalLog:
		return b.completeRemoval(id) // c belongs to a new log with that ID
	case !ch.deleted && !ch.started && ch.truncated < 0 && (pending == index.RemovalNone || !ch.untiered):
		return nil
	}
	oldStart, err := b.s.e.index.LogStart(id)
	if err != nil {
		return err
	}
	if (ch.deleted || ch.erased) && oldStart > 0 {
		b.erased |= catalog.TopicSetOf(id)
	}
	// A recovery runs no jobs. endTieredDelays needs to know all files with expired records.
	mayWait := b.IsFull() && b.s.running
	switch {
	case mayWait && ch.deleted:
		b.DeferLog(id)
		return nil
	case mayWait && ch.truncated < 0 && !ch.untiered && c.start > oldStart:
		b.DeferStart(id, c.start, ch.erased)
		return nil
	}
	return b.removeRuns(c, oldStart)
}

// completeRemoval removes the runs that a log has left in the index.
func (b *indexChange) completeRemoval(id tp) error {
	c := &capture{log: &Log{id: id}, changes: noChanges}
	if b.PendingRemoval(id) == index.RemovalLog {
		c.changes.deleted = true
		b.SetMeta(id, nil) // this very change may have set it
	}
	start, err := b.s.e.index.LogStart(id)
	if err != nil {
		return err
	}
	return b.removeRuns(c, start)
}

// A change that completes removals may rewrite the keys of all files, so it reads this many times index.Limits.ChangeRuns unless a seal is waiting.
const changesPerCompletion = 16

// completeRemovals completes as many removals as one change may read. A log whose runs cannot be read does not hold up the others.
func (s *sealer) completeRemovals() (skipped error) {
	ids := s.e.index.LogsToRemove()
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
		if b.IsFull() && (sealWaits || b.RunsRead >= changesPerCompletion*b.s.e.opts.indexLimits.ChangeRuns) {
			break
		}
	}
	return added, nil
}

func (b *indexChange) commitRemovals() error {
	if !b.ChangesRemovals() {
		return nil
	}
	if err := b.ResolveDeletions(); err != nil {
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
			if m.filter == nil || b.PendingRemoval(m.Log) == index.RemovalNone {
				continue
			}
			if err := b.completeRemoval(m.Log); err != nil {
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
	if !s.upkeepQueued && (x.RemovalCount() > 0 || (!s.closed && !s.e.Full() && x.SummariesDue())) {
		s.upkeepQueued = true
		s.jobs = append(s.jobs, s.upkeep)
	}
}

// upkeep makes one change, and queues itself again. After an error it waits for sealer.retry.
func (s *sealer) upkeep() {
	s.worker.Resume()
	var err error
	if s.e.index.RemovalCount() > 0 {
		err = index.RetryRepaired(s.completeRemovals)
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

// summarize derives the summaries that are due, as many as one change may read.
func (s *sealer) summarize() error {
	b := s.newChange()
	changed, err := b.DeriveSummaries()
	if !changed {
		return err
	}
	return errors.Join(err, b.commit())
}
