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
	"maps"
	"slices"
	"sync"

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

// logsToRemove returns the logs with a pending removal, in order.
func (x *index) logsToRemove() []tp {
	d := &x.removals
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Keys(d.logs), tp.Compare)
}

// removalCount returns the number of pending removals.
func (x *index) removalCount() int {
	d := &x.removals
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
func (b *indexBatch) pendingRemoval(id tp) pendingRemoval {
	if pending, changed := b.removals[id]; changed {
		return pending
	}
	return b.x.removals.of(id)
}

// noteRunRead counts a run that the change has read.
func (b *indexBatch) noteRunRead() {
	b.runsRead++
	if b.runsRead%entriesPerYield == 0 {
		b.worker.Yield()
	}
}

// isFull reports whether the change should leave further logs to another one.
func (b *indexBatch) isFull() bool { return b.runsRead >= b.x.summaries.limits.changeRuns }

// deferLog deletes a log, but leaves its runs and entries to a later batch.
func (b *indexBatch) deferLog(id tp) {
	b.removals[id] = removalLog
	for _, kind := range indexkey.LogKinds {
		if kind != indexkey.Entry && kind != indexkey.Run {
			b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
		}
	}
	b.setMeta(id, stored.DeletedMeta.Encode())
}

// deferStart leaves the runs and entries below a new log start offset to a later batch. deleted is false if they have merely expired.
func (b *indexBatch) deferStart(id tp, start offset, deleted bool) {
	pending := max(b.pendingRemoval(id), removalExpired)
	if deleted {
		pending = removalDeleted
	}
	b.removals[id] = pending
	b.set(indexkey.OfLog(nil, indexkey.Removal, id), []byte{byte(pending)})
	for _, kind := range []byte{indexkey.Aborted, indexkey.Hole} {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, start))
	}
}

// endRemoval records that the batch completes the pending removal of a log.
func (b *indexBatch) endRemoval(id tp) {
	b.removals[id] = removalNone
	b.set(indexkey.OfLog(nil, indexkey.Removal, id), nil)
}

// changesRemovals reports whether the batch defers or completes a removal.
func (b *indexBatch) changesRemovals() bool { return len(b.removals) > 0 }
