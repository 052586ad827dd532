package index

// How a large deletion leaves the index without delaying seals
//
// Removing a run means reading it, to lower the live bytes of its file. Half of a large directory has millions of runs, and appends would
// block if one seal read them all. So a seal removes the runs of logs only until it has read Limits.ChangeRuns. For the other logs it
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

// Removal describes the runs that the index still has below a log's start offset. A higher value includes the lower ones.
type Removal uint8

const (
	RemovalNone    Removal = iota
	removalExpired         // they have merely expired (expiry.go)
	RemovalDeleted
	RemovalLog // the log was deleted, and its meta is stored.DeletedMeta
)

// pendingRemovals holds those of an index.
type pendingRemovals struct {
	mu   sync.Mutex
	logs map[tp]Removal
}

func (d *pendingRemovals) of(id tp) Removal {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[id]
}

// LogsToRemove returns the logs with a pending removal, in order.
func (x *Index) LogsToRemove() []tp {
	d := &x.removals
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Keys(d.logs), tp.Compare)
}

// RemovalCount returns the number of pending removals.
func (x *Index) RemovalCount() int {
	d := &x.removals
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.logs)
}

func (d *pendingRemovals) apply(changed map[tp]Removal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, pending := range changed {
		d.logs[id] = pending
		if pending == RemovalNone {
			delete(d.logs, id)
		}
	}
}

// loadRemovals loads the pending removals of logs that exist. If an older release has completed one, repeating it changes nothing.
func (x *Index) loadRemovals() error {
	return x.scan([]byte{indexkey.Removal}, []byte{indexkey.Removal + 1}, func(k, v []byte) (bool, error) {
		id, err := indexkey.DecodeLog(k)
		if err != nil || len(v) != 1 || Removal(v[0]) != removalExpired && Removal(v[0]) != RemovalDeleted {
			return false, indexkey.ErrMalformed
		}
		x.removals.apply(map[tp]Removal{id: max(Removal(v[0]), x.removals.of(id))})
		return true, nil
	})
}

// PendingRemoval returns that of a log after the change so far.
func (b *Batch) PendingRemoval(id tp) Removal {
	if pending, changed := b.removals[id]; changed {
		return pending
	}
	return b.x.removals.of(id)
}

// NoteRunRead counts a run that the change has read.
func (b *Batch) NoteRunRead() {
	b.RunsRead++
	if b.RunsRead%EntriesPerYield == 0 {
		b.worker.Yield()
	}
}

// IsFull reports whether the change should leave further logs to another one.
func (b *Batch) IsFull() bool { return b.RunsRead >= b.x.summaries.limits.ChangeRuns }

// DeferLog deletes a log, but leaves its runs and entries to a later batch.
func (b *Batch) DeferLog(id tp) {
	b.removals[id] = RemovalLog
	for _, kind := range indexkey.LogKinds {
		if kind != indexkey.Entry && kind != indexkey.Run {
			b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
		}
	}
	b.SetMeta(id, stored.DeletedMeta.Encode())
}

// DeferStart leaves the runs and entries below a new log start offset to a later batch. deleted is false if they have merely expired.
func (b *Batch) DeferStart(id tp, start offset, deleted bool) {
	pending := max(b.PendingRemoval(id), removalExpired)
	if deleted {
		pending = RemovalDeleted
	}
	b.removals[id] = pending
	b.set(indexkey.OfLog(nil, indexkey.Removal, id), []byte{byte(pending)})
	for _, kind := range []byte{indexkey.Aborted, indexkey.Hole} {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, start))
	}
}

// EndRemoval records that the batch completes the pending removal of a log.
func (b *Batch) EndRemoval(id tp) {
	b.removals[id] = RemovalNone
	b.set(indexkey.OfLog(nil, indexkey.Removal, id), nil)
}

// ChangesRemovals reports whether the batch defers or completes a removal.
func (b *Batch) ChangesRemovals() bool { return len(b.removals) > 0 }
