package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Truncate removes all records from the offset to on. The log then ends at to or, if to lies inside a batch or behind offsets without a
// record, at the end of the last whole batch below (or at the log's start). It returns when the truncation is written; under
// FlushAlways, when it is durable. Nothing may append to the log meanwhile.
//
// The records stay on disk: a control record says that they are void.
//
// Truncating at the end of the log removes an epoch that begins there, as Kafka does. A leader that wrote nothing in its epoch must not
// claim, when it is a follower later, that it has this epoch. If to is behind the end, nothing changes. If it is below the start, that
// is an error.
//
// Transactions whose markers are removed are open again; see truncate_plan.go.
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
	err := l.control(func() bool { return true }, func() ([]byte, error) {
		if to > l.next {
			return nil, nil
		}
		if to == l.next {
			if epoch, start := l.epochs().latest(); epoch < 0 || start < to {
				return nil, nil
			}
			return appendControlInt(nil, ctlTruncate, l.id, int64(to)), nil
		}
		if to < l.start {
			return nil, kafkaproto.ErrOffsetOutOfRange.With("cannot truncate log %s to %d: its start offset is %d", l.id, to, l.start)
		}
		end, err := l.truncationEnd(to)
		if err != nil {
			return nil, err
		}
		// If the log's start lies inside the batch, the result would be below the start.
		end = max(end, l.start)
		l.next = end
		removed = true
		return appendTruncate(nil, l.id, end, t.reopenedBelow(end)), nil
	})
	if err == nil && removed {
		if err := l.repairOpen(t.lastBatches); err != nil { // the truncation has succeeded, and the next start repeats the repair
			l.e.reportRetriable("repair open transactions of "+l.id.String(), err)
		}
	}
	return err
}

var errInstallPending = errors.New("the index does not have the result of a compaction yet")

// PauseCompaction keeps compaction by key from changing the log until resume is called, so that a check of its content still holds when
// the log is truncated. A pass that began before the truncation is discarded.
func (l *Log) PauseCompaction() (resume func(), err error) {
	pause := func(delta int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ownRare().cleanPauses += delta
	}
	l.e.compact.installing.lock()
	defer l.e.compact.installing.unlock()
	if l.e.seal.hasPending.Load() {
		return nil, errInstallPending
	}
	pause(1)
	return func() { pause(-1) }, nil
}

// AdvanceStart moves the log start offset up. The records below it can't be read any more, and their disk space is freed later. If to
// is beyond the end, the log is empty, forgets its producers and continues at to. If to is below the start already, nothing changes.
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
	cut := l.segmentBelow(to)
	beyond := func() bool { return to > l.written }
	return l.control(beyond, func() ([]byte, error) {
		var body []byte
		if l.rare().tiered != nil && to > l.rare().logStart(l.start) {
			body = appendControlInt(nil, ctlLogStart, l.id, int64(to))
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
		return appendStart(body, l.id, to, cut), nil
	})
}

// control makes a control record under the log's lock, and waits until it is written and, under FlushAlways, durable. If record returns
// nil, there is nothing to write. While mustDrain returns true, control first waits until all appends to the log are written. That may
// take long if appends keep coming.
func (l *Log) control(mustDrain func() bool, record func() ([]byte, error)) error {
	written := make(chan error, 1)
	always, err := l.pushControl(mustDrain, record, func(err error) { written <- err })
	if err != nil || always == nil {
		return err
	}
	if err := <-written; err != nil {
		return err
	}
	if *always {
		return l.e.sync.wait(position(l.e.write.at.Load()))
	}
	return nil
}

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
	policy := l.policy == FlushAlways
	return &policy, nil
}

// drain waits while mustDrain returns true and the log has appends that are not written. The lock is held, and released during the
// wait.
func (l *Log) drain(mustDrain func() bool) error {
	for {
		if err := l.usable(); err != nil {
			return err
		}
		if l.e.closed.Load() {
			return storage(ErrClosed)
		}
		if !mustDrain() || l.next == l.written {
			return nil
		}
		r := l.ownRare()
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
	if r := l.rare(); r.drained != nil && (l.next == l.written || l.dead != nil) {
		close(r.drained)
		r.drained = nil
	}
}

// truncationEnd returns where the log ends after a truncation at to: at the end of the last whole batch below. This is lower than to if
// to lies inside a batch, or behind offsets that belong to no record.
//
// Such offsets are removed too, so that the next frame claims them again (see replay.apply). Otherwise no frame would claim them, and a
// rebuild of the index could bring back void records there. The lock is held.
func (l *Log) truncationEnd(to offset) (offset, error) {
	for retries := 0; ; retries++ {
		end, err := l.findTruncationEnd(to)
		if to <= l.start && isDataLoss(err) {
			return l.start, nil // no live record stays, so it does not matter where the batches end
		}
		if retries == maxRetries || !errors.Is(err, errUnlinked) {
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
		if e.last < limit && !l.e.linked.has(e.file) { // the last offsets of a linked file may belong to no record
			return e.last + 1, nil
		}
		k, err := l.e.shorten(&e, limit)
		if err != nil {
			return 0, err
		}
		if k.length > 0 {
			return k.last + 1, nil
		}
		to = e.base
	}
}

// shortened returns the part below to of the entry that to lies inside of, nil if there is none. The lock is held.
func (l *Log) shortened(to offset) (left *entry, err error) {
	for retries := 0; ; retries++ {
		e, ok, err := l.find(to)
		if err != nil || !ok || e.base >= to {
			return nil, err
		}
		left, err := l.e.validPart(&e, to)
		if to <= l.start && isDataLoss(err) {
			e.last = to - 1 // all of it is deleted, so its length does not matter
			return &e, nil
		}
		if retries == maxRetries || !errors.Is(err, errUnlinked) {
			return left, err
		}
	}
}

// entryBefore returns the last entry that begins below to. Only the part of it below limit is valid. The lock is held.
func (l *Log) entryBefore(to offset) (e entry, limit offset, ok bool, err error) {
	entries := l.unsealed.entries
	i := search(entries, to)
	if i < len(entries) && entries[i].base < to {
		return entries[i], to, true, nil
	}
	if i > 0 {
		return entries[i-1], to, true, nil
	}
	limit = min(to, l.sealed)
	e, ok, err = l.e.index.before(l.id, limit)
	return e, limit, ok, l.e.indexDamage(err)
}

// find returns the entry that has the offset o, or the next entry above it. The lock is held.
func (l *Log) find(o offset) (entry, bool, error) {
	var found entry
	ok := false
	err := l.e.index.entries(l.id, o, l.sealed, func(e *entry) (bool, error) {
		found, ok = *e, true
		return false, nil
	})
	if err != nil || ok {
		return found, ok, l.e.indexDamage(err)
	}
	if i := search(l.unsealed.entries, o); i < len(l.unsealed.entries) {
		return l.unsealed.entries[i], true, nil
	}
	return found, false, nil
}

// validPart returns the part of an index entry below bound, nil if there is none. Readers pass Log.sealed as bound, because the index
// may be wrong from there on.
//
// An entry can lie on both sides of it. The index learns of a truncation only when the WAL file with its record is sealed. If
// compaction copied the log's records before the truncation, and installs the copy after it, the copy may have joined valid and
// truncated batches in one entry.
func (e *Engine) validPart(of *entry, bound offset) (*entry, error) {
	if of.last < bound {
		return of, nil
	}
	k, err := e.shorten(of, bound)
	if err != nil || k.length == 0 {
		return nil, err
	}
	return &k.entry, nil
}

// applyTruncate truncates the log at to, which is the end of a batch. The lock is held.
func (l *Log) applyTruncate(to offset, reopen ...AbortedTxn) error {
	if l.pending.start >= to { // its record could not be written, so applyEpoch has not cleared it
		l.pending.epoch = -1
	}
	if to >= l.written {
		if epoch, start := l.state.epochs.latest(); epoch >= 0 && start >= to {
			l.state.epochs, l.changes.state = l.state.epochs.truncate(to), true
		}
		return nil
	}
	l.cutHoles(to)
	l.truncateTiered(to)
	left, err := l.shortened(to)
	if err != nil {
		return err
	}
	open, err := l.reopened(to)
	if err != nil {
		return err
	}
	open = append(open, reopen...)
	l.e.unlink.noteDeletion(l, to, l.written)
	l.unsealed.cut(to, left, l.sealed)
	if left != nil {
		l.sealed = min(l.sealed, left.base)
	}
	l.sealed = min(l.sealed, to)
	l.changes.truncated, l.cutIn = minOffset(l.changes.truncated, to), l.touched
	l.changes.state = true
	l.truncations++
	l.retentionSkip = retentionSkip{}
	l.written, l.flushed = to, min(l.flushed, to)
	l.state.epochs = l.state.epochs.truncate(to)
	if len(open) > 0 {
		l.state.ownProducers() // which reopen them
	}
	l.state.table.truncate(to, open)
	return nil
}

// reopened returns the aborted transactions whose marker is removed by a truncation: they are open again. The committed ones are in
// the truncation's control record.
func (l *Log) reopened(to offset) ([]AbortedTxn, error) {
	var out []AbortedTxn
	bound := l.unsealed.indexedUpTo(l.sealed)
	if to >= bound {
		bound = to
	}
	lower, upper := offsetKey(nil, keyAborted, l.id, to), offsetKey(nil, keyAborted, l.id, bound)
	err := l.e.index.scan(lower, upper, func(k, v []byte) (bool, error) {
		_, last, err := decodeOffsetKey(k)
		if err != nil {
			return false, err
		}
		a, err := decodeAborted(last, v)
		if err == nil && a.First < to {
			out = append(out, a)
		}
		return true, err
	})
	for _, a := range l.state.producers().aborted {
		if a.Last >= to && a.First < to && (a.Last >= bound || !slices.ContainsFunc(out, func(b AbortedTxn) bool { return a.Last == b.Last })) {
			out = append(out, a)
		}
	}
	return out, l.e.indexDamage(err)
}

// minOffset returns the smaller offset. a may be negative, which means none.
func minOffset(a, b offset) offset {
	if a < 0 {
		return b
	}
	return min(a, b)
}

// kept is a shortened entry. Its length is 0 if no batch is left.
type kept struct {
	entry
}

// shorten returns an entry with only those batches of an entry that end below to.
func (e *Engine) shorten(of *entry, to offset) (kept, error) {
	if e.linked.has(of.file) {
		return e.shortenLinked(of, to)
	}
	k := kept{entry: *of}
	k.length, k.maxTime, k.last = 0, -1, of.base-1
	err := e.walk(of, func(b kafkaproto.Batch, _ int64) (bool, error) {
		if b.LastOffset() >= to {
			return false, nil
		}
		k.length += uint32(12 + b.Length())
		k.last = b.LastOffset()
		k.maxTime = max(k.maxTime, int64(b.MaxTimestamp()))
		k.epoch = int32(b.PartitionLeaderEpoch())
		return true, nil
	})
	if k.maxTime < 0 && of.maxTime < 0 {
		k.maxTime = of.maxTime
	}
	if err != nil {
		return k, fmt.Errorf("truncate log at %d: %w", to, err)
	}
	return k, nil
}
