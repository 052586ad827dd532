package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// Truncate removes all records at or above the offset to. The log then ends at to. If to is inside a batch, or follows
// offsets without records, the log ends after the last whole batch below it instead (or at the log start offset).
// Truncate returns when the truncation is written and, under FlushAlways, durable. The caller must not append to the
// log meanwhile.
//
// No file is modified, because files are shared with other logs. A control record invalidates the records, and
// reclamation frees their space later.
//
// Truncating at the log end offset removes a leader epoch that starts there, as in Kafka: a leader that wrote nothing
// in its epoch must not report that epoch when it becomes a follower. If to is above the log end offset, nothing
// changes. If it is below the local log start offset, the error is OFFSET_OUT_OF_RANGE.
//
// Transactions whose markers are removed are reopened; see truncate_plan.go.
func (l *Log) Truncate(to kafkaproto.Offset) error {
	t, err := l.PlanTruncation(to, nil)
	if err != nil {
		return err
	}
	return t.write()
}

// write writes the control record of a truncation.
func (t *Truncation) write() error {
	l, to := t.log, t.to
	removed := false
	var newEnd, oldEnd offset
	err := l.writeControl(func() bool { return true }, func() ([]byte, error) {
		if to > l.next {
			return nil, nil
		}
		if to == l.next {
			if epoch, start := l.epochs().Latest(); epoch < 0 || start < to {
				return nil, nil
			}
			return format.AppendControlInt(nil, format.CtlTruncate, l.id, int64(to)), nil
		}
		if to < l.start {
			return nil, kafkaproto.ErrOffsetOutOfRange.With("cannot truncate log %s to %d: its start offset is %d", l.id, to, l.start)
		}
		end, err := l.truncationEnd(to)
		if err != nil {
			return nil, err
		}
		// If the log start offset is inside the batch, the result would be below it.
		end = max(end, l.start)
		newEnd, oldEnd = end, l.next
		l.next = end
		removed = true
		return appendTruncate(nil, l.id, end, t.reopenedBelow(end)), nil
	})
	if err == nil && removed {
		if report := l.e.opts.Events.Truncated; report != nil {
			report(l.id, newEnd, oldEnd)
		}
		if err := l.repairOpen(t.lastBatches); err != nil { // the truncation has succeeded, and the next startup repeats the repair
			l.e.reportRetriable("repair open transactions of "+l.id.String(), err)
		}
	}
	return err
}

var errInstallPending = errors.New("the index does not have the result of a rewrite yet")

// PauseCompaction prevents compaction by key from changing the log until resume is called, so that a check of the log's
// contents is still valid when it is truncated. A pass that began before the truncation is discarded.
func (l *Log) PauseCompaction() (resume func(), err error) {
	pause := func(delta int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mutableRare().cleanPauses += delta
	}
	err = l.e.seal.betweenInstallations(func() { pause(1) })
	if err != nil {
		return nil, err
	}
	return func() { pause(-1) }, nil
}

// AdvanceStart raises the log start offset. The records below it become unreadable, and their disk space is freed
// later. If to is above the log end offset, the log becomes empty, loses its producer state and continues at to. If to
// is below the log start offset, nothing changes.
//
// This is an explicit deletion, to which Options.DeletionDeadline applies without a delay. See also FollowStart.
func (l *Log) AdvanceStart(to kafkaproto.Offset) error { return l.moveLogStart(to, false) }

func (l *Log) moveLogStart(to offset, expired bool) error {
	if err := l.writeStart(to, expired); err != nil || l.Ends().Start >= to {
		return err
	}
	// The record that makes the log tiered was queued but not yet applied, so only the local start has moved.
	return l.writeStart(to, expired)
}

func (l *Log) writeStart(to offset, expired bool) error {
	prefix := l.segmentBelow(to)
	beyond := func() bool { return to > l.written }
	return l.writeControl(beyond, func() ([]byte, error) {
		var body []byte
		if l.rare().tiered != nil && to > l.rare().logStart(l.start) {
			body = format.AppendControlInt(nil, format.CtlLogStart, l.id, int64(to))
		}
		if to <= l.start {
			return body, nil
		}
		if expired {
			l.expiry.upTo = max(l.expiry.upTo, to)
		} else {
			l.expiry.upTo = 0
		}
		l.next = max(l.next, to)
		return appendStart(body, l.id, to, prefix), nil
	})
}

// writeControl calls record under the log's lock, queues the control records that it returns, and waits until they are
// written and, under FlushAlways, durable. If record returns nil, there is nothing to write. While mustDrain returns
// true, writeControl first waits until all appends to the log are written, which may take long if appends keep
// arriving.
func (l *Log) writeControl(mustDrain func() bool, record func() ([]byte, error)) error {
	written := make(chan error, 1)
	always, err := l.pushControl(mustDrain, record, func(err error) { written <- err })
	if err != nil || always == nil {
		return err
	}
	if err := <-written; err != nil {
		return err
	}
	if *always {
		return l.e.sync.wait(position(l.e.write.publishedEnd.Load()))
	}
	return nil
}

// pushControl is the part of writeControl that holds the lock. always is nil if nothing was queued, and otherwise
// reports whether the log has FlushAlways.
func (l *Log) pushControl(mustDrain func() bool, record func() ([]byte, error), done func(error)) (always *bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.drain(mustDrain); err != nil {
		return nil, err
	}
	if err := l.load(); err != nil {
		return nil, err
	}
	next := l.next
	body, err := record()
	if err != nil || body == nil {
		return nil, err
	}
	if err := l.e.queue.push(item{owner: l, data: body, done: done}); err != nil {
		l.next = next
		return nil, err
	}
	policy := l.policy.syncsControls()
	return &policy, nil
}

// drain waits while mustDrain returns true and the log has unwritten appends. The lock is held, and is released during
// the wait.
func (l *Log) drain(mustDrain func() bool) error {
	for {
		if err := l.usable(); err != nil {
			return err
		}
		if l.e.closed.Load() {
			return asStorageError(ErrClosed)
		}
		if !mustDrain() || l.next == l.written {
			return nil
		}
		r := l.mutableRare()
		if r.drained == nil {
			r.drained = make(chan struct{})
		}
		c := r.drained
		l.mu.Unlock()
		<-c
		l.mu.Lock()
	}
}

// wakeDrained wakes the callers of drain if all appends are written. The lock is held.
func (l *Log) wakeDrained() {
	if r := l.rare(); r.drained != nil && (l.next == l.written || l.dead) {
		close(r.drained)
		r.drained = nil
	}
}

// truncationEnd returns the log end offset after a truncation at to, which is the end of the last whole batch below to.
// The lock is held.
//
// For example, a compacted log has the batches 0-4 and 8-12. A truncation at 10 removes the second batch, and the log
// ends at 5, not at 8. The unused offsets 5-7 are removed too, so that the next frame claims them again (see
// replay.apply). Otherwise no frame might claim them, and an index rebuild could restore obsolete records there.
func (l *Log) truncationEnd(to offset) (offset, error) {
	for retries := 0; ; retries++ {
		end, err := l.findTruncationEnd(to)
		if to <= l.start && diskio.IsDataLoss(err) {
			return l.start, nil // no live record remains, so the batch boundaries do not matter
		}
		if retries == maxRetries || !errors.Is(err, diskio.ErrUnlinked) {
			return end, err
		}
	}
}

func (l *Log) findTruncationEnd(to offset) (offset, error) {
	for {
		e, limit, ok, err := l.entryBefore(to)
		if err != nil || !ok {
			return 0, err
		}
		if e.Last < limit && !l.e.linked.has(e.File) { // the last offsets of a linked file may belong to no record
			return e.Last + 1, nil
		}
		k, err := l.e.shorten(&e, limit)
		if err != nil {
			return 0, err
		}
		if k.Length > 0 {
			return k.Last + 1, nil
		}
		to = e.Base
	}
}

// shortenedEntryAt returns the part below to of the entry that spans to, or nil if there is none. The lock is held.
func (l *Log) shortenedEntryAt(to offset) (*stored.Entry, error) {
	for retries := 0; ; retries++ {
		e, ok, err := l.find(to)
		if err != nil || !ok || e.Base >= to {
			return nil, err
		}
		left, err := l.e.truncateEntry(l.id, &e, to)
		for env.IsNoDescriptor(err) && l.e.files.awaitDescriptor() { // the truncation is in the WAL, so an error would fail the engine
			left, err = l.e.truncateEntry(l.id, &e, to)
		}
		if to <= l.start && diskio.IsDataLoss(err) {
			e.Last = to - 1 // the whole part is below the log start offset, so its length does not matter
			return &e, nil
		}
		if err == nil && left.Length > 0 {
			return &left.Entry, nil
		}
		if retries == maxRetries || !errors.Is(err, diskio.ErrUnlinked) {
			return nil, err
		}
	}
}

// entryBefore returns the last entry that starts below to. Only its part below limit is valid. The lock is held.
func (l *Log) entryBefore(to offset) (e stored.Entry, limit offset, ok bool, err error) {
	entries := l.unsealed.entries
	i := search(entries, to)
	if i < len(entries) && entries[i].Base < to {
		return entries[i], to, true, nil
	}
	if i > 0 {
		return entries[i-1], to, true, nil
	}
	limit = min(to, l.sealed)
	e, ok, err = l.e.index.Before(l.id, limit)
	return e, limit, ok, l.e.handleIndexError(err)
}

// find returns the entry that contains the offset o, or else the next entry above it. The lock is held.
func (l *Log) find(o offset) (stored.Entry, bool, error) {
	var found stored.Entry
	ok := false
	err := index.RetryRepaired(func() error {
		return l.e.index.Entries(l.id, o, l.sealed, func(e *stored.Entry) (bool, error) {
			found, ok = *e, true
			return false, nil
		})
	})
	if err != nil || ok {
		return found, ok, l.e.handleIndexError(err)
	}
	if i := search(l.unsealed.entries, o); i < len(l.unsealed.entries) {
		return l.unsealed.entries[i], true, nil
	}
	return found, false, nil
}

// validPart returns the part of an index entry below bound, or nil if there is none. Readers pass Log.sealed as bound,
// because the index may be stale from there on.
//
// An entry can span that bound. The index reflects a truncation only once the WAL file with its record is sealed. If
// a rewrite copies the log's records before the truncation and installs the copy after it, the copy may have merged
// valid and truncated batches into one entry.
func (e *Engine) validPart(ent *stored.Entry, bound offset) (*stored.Entry, error) {
	if ent.Last < bound {
		return ent, nil
	}
	k, err := e.shorten(ent, bound)
	if err != nil || k.Length == 0 {
		return nil, err
	}
	return &k.Entry, nil
}

// applyTruncate applies a truncation at to, which is a batch boundary. reopen lists the committed transactions from the
// truncation's control record. The lock is held.
//
// It changes only memory. The index keeps the removed entries until the active WAL file is sealed, so l.sealed is
// lowered to hide them from readers. If to is inside an index entry, the part that remains is kept in memory.
//
// For example, the index has the entries 0-9 and 10-19, l.sealed is 20, and the log is truncated at the batch boundary
// 15. Afterwards l.sealed is 10, and l.unsealed holds a shortened entry 10-14, which points into the old file. New
// records follow it from 15 on. Sealing the file then deletes the index keys from 15 on and stores the shortened entry
// (indexChange.removeObsoleteKeys).
func (l *Log) applyTruncate(to offset, reopen ...AbortedTxn) error {
	if l.pendingEpoch.Start >= to { // the epoch's record could not be written, so applyEpoch has not cleared it
		l.pendingEpoch.Epoch = -1
	}
	if to >= l.written {
		if epoch, start := l.state.Epochs.Latest(); epoch >= 0 && start >= to {
			l.state.Epochs, l.changes.state = l.state.Epochs.Truncate(to), true
		}
		return nil
	}
	l.truncateHoles(to)
	l.truncateTiered(to)
	left, err := l.shortenedEntryAt(to)
	if err != nil {
		return err
	}
	open, err := l.reopenedAborts(to)
	if err != nil {
		return err
	}
	open = append(open, reopen...)
	l.e.unlink.noteDeletion(l, to, l.written)
	l.unsealed.truncate(to, left, l.sealed)
	if left != nil {
		l.sealed = min(l.sealed, left.Base)
	}
	l.sealed = min(l.sealed, to)
	l.changes.truncated, l.truncatedIn = minOffset(l.changes.truncated, to), l.touched
	l.changes.state = true
	l.truncations++
	l.retentionSkip = retentionSkip{}
	l.written, l.flushed = to, min(l.flushed, to)
	l.state.Epochs = l.state.Epochs.Truncate(to)
	if len(open) > 0 {
		l.state.MutableProducers() // creates the table in which they are reopened
	}
	l.state.Table.Truncate(to, open)
	return nil
}

// reopenedAborts returns the aborted transactions that a truncation at to reopens: their marker is removed, but their
// first batch is not. The committed ones are listed in the truncation's control record.
func (l *Log) reopenedAborts(to offset) ([]AbortedTxn, error) {
	bound := l.unsealed.indexedUpTo(l.sealed)
	if to >= bound {
		bound = to
	}
	out, err := l.e.index.Aborted(l.id, to, bound)
	out = slices.DeleteFunc(out, func(a AbortedTxn) bool { return a.First >= to })
	for _, a := range l.state.Producers().Aborted {
		if a.Last >= to && a.First < to && (a.Last >= bound || !slices.ContainsFunc(out, func(b AbortedTxn) bool { return a.Last == b.Last })) {
			out = append(out, a)
		}
	}
	return out, l.e.handleIndexError(err)
}

// minOffset returns the smaller offset. a may be negative, which means none.
func minOffset(a, b offset) offset {
	if a < 0 {
		return b
	}
	return min(a, b)
}

// shortenedEntry is the remainder of a truncated entry. Its length is 0 if no batch is left.
type shortenedEntry struct {
	stored.Entry
}

// shorten returns the part of an entry whose batches end below to.
func (e *Engine) shorten(ent *stored.Entry, to offset) (shortenedEntry, error) {
	if e.linked.has(ent.File) {
		return e.shortenLinked(ent, to)
	}
	k := shortenedEntry{Entry: *ent}
	k.Length, k.MaxTime, k.Last = 0, -1, ent.Base-1
	err := e.walk(ent, func(b kafkaproto.Batch, _ int64) (bool, error) {
		if b.LastOffset() >= to {
			return false, nil
		}
		k.Length += uint32(12 + b.Length())
		k.Last = b.LastOffset()
		k.MaxTime = max(k.MaxTime, int64(b.MaxTimestamp()))
		k.Epoch = int32(b.PartitionLeaderEpoch())
		return true, nil
	})
	if k.MaxTime < 0 && ent.MaxTime < 0 {
		k.MaxTime = ent.MaxTime
	}
	if err != nil {
		return k, fmt.Errorf("truncate log at %d: %w", to, err)
	}
	return k, nil
}
