package log

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

// changes describes what one WAL file has changed in a log, apart from new records. Sealing the file applies the same
// changes to the index.
type changes struct {
	truncated offset // lowest offset that the log was truncated to in this file, -1: none
	started   bool   // the log start offset has changed
	erased    bool   // it has done so for a reason other than expiry (expiry.go)
	tiered    bool   // Log.Tiered has changed
	untiered  bool   // records have left the object store
	deleted   bool   // the log was deleted, so its data in older files is obsolete
	dropped   bool   // records that are in this file were deleted
	retention bool   // the limits changed, perhaps before this file; see stored.Retention
	state     bool   // epochs or producers changed
	restored  bool   // a rebuild has replaced the aborted transactions with those of a checkpoint
}

var noChanges = changes{truncated: -1}

// touch records that WAL file id changes the log, and must be called before the change. If the log has uncaptured
// changes from an older file, it first captures them for the sealer. The lock is held.
func (l *Log) touch(id uint32) {
	if l.touched == id {
		return
	}
	if l.touched != 0 {
		l.e.seal.capture(l)
	}
	l.touched = id
	l.since.lastChange = max(l.since.lastChange, id)
	l.e.seal.touch(l, id)
}

// publish adds a data frame to the log after it was written, or read by a recovery. It indexes the frame in memory,
// advances the written offset, and updates the leader epochs and the producers. payloads is the frame's payload, split
// at batch boundaries. The lock is held.
func (l *Log) publish(h *format.FrameHeader, payloads [][]byte) error {
	if l.dead {
		return nil // deleted or closed; a closed log recovers the frame at the next startup
	}
	if err := l.load(); err != nil {
		return err
	}
	l.touch(h.At.File())
	if h.First < l.start && l.start == l.written {
		if err := l.rewindEmpty(h.First); err != nil {
			return err
		}
	}
	if h.First < l.written {
		invariants.Check(false, "log %s: frame %d-%d written at end %d", l.id, h.First, h.Last, l.written)
		return fmt.Errorf("%w: log %s: frame with offsets %d-%d starts below the log end offset %d", ErrCorrupt, l.id, h.First, h.Last, l.written)
	}
	l.unsealed.add(entryOf(h))
	end := l.written
	l.written = h.Last + 1
	for _, payload := range payloads {
		for len(payload) > 0 {
			b, rest, err := kafkaproto.NextBatch(payload)
			if err != nil {
				return err
			}
			l.publishBatch(b, end)
			payload, end = rest, b.NextOffset()
		}
	}
	return nil
}

// rewindEmpty empties a log and restarts it at an offset below its start offset. The lock is held.
//
// DeleteRecords can leave the log start offset inside a batch, but batches are replicated whole. For example, an empty
// replica that starts at 105 receives the batch 100-109. It restarts at 100, as in Kafka, and the caller of Append then
// advances the start offset again. No control record is needed, because replay derives the same result from the offsets
// of the frame.
func (l *Log) rewindEmpty(to offset) error {
	if err := l.applyTruncate(to); err != nil {
		return err
	}
	l.start = to
	l.changes.started = true
	l.unsealed.dropBelow(to)
	l.state.Table.Reset()
	l.setDeletedPrefix(nil)
	l.setTiered(nil)
	return nil
}

// publishBatch updates the leader epochs and the producers. end is the log end offset before the batch.
func (l *Log) publishBatch(b kafkaproto.Batch, end offset) {
	// This replica was the leader in the latest epoch but wrote nothing, and now receives records of an earlier epoch
	// as a follower. The empty epoch must be removed, or those records would be attributed to it.
	if latest, start := l.state.Epochs.Latest(); start >= end && b.PartitionLeaderEpoch() >= 0 && b.PartitionLeaderEpoch() < latest {
		l.state.Epochs = l.state.Epochs.Truncate(end)
		l.changes.state = true
	}
	if epoch := b.PartitionLeaderEpoch(); epoch >= 0 && epoch < l.pendingEpoch.Epoch && b.LastOffset() >= l.pendingEpoch.Start {
		l.pendingEpoch.Epoch = -1 // the same case, if the epoch's record could not be written
	}
	if epoch, _ := l.state.Epochs.Latest(); b.PartitionLeaderEpoch() > epoch {
		l.state.Epochs = l.state.Epochs.Assign(b.PartitionLeaderEpoch(), b.BaseOffset())
		l.changes.state = true
	}
	if b.ProducerID() < 0 {
		return
	}
	i := producer.BatchOf(b, b.BaseOffset(), b.LastOffset())
	l.state.MutableProducers().Publish(&i)
	l.changes.state = true
}

// applyControls applies the records of a control frame. replay is nil unless this is a recovery.
func (e *Engine) applyControls(h *format.FrameHeader, payloads [][]byte, replay *replay) error {
	e.seal.noteOtherFrames(h.At.File(), h.Span(), nil)
	for _, payload := range payloads {
		for len(payload) > 0 {
			c, rest, err := format.NextControl(payload)
			if err != nil {
				return err
			}
			if err := e.applyControl(h, &c, replay); err != nil {
				return fmt.Errorf("control record %d of log %s: %w", c.Kind, c.Log, err)
			}
			payload = rest
		}
	}
	return nil
}

func (e *Engine) applyControl(h *format.FrameHeader, c *format.Control, replay *replay) error {
	if replay != nil && replay.ofEarlierIncarnation(h, c.Log) {
		return nil
	}
	switch c.Kind {
	case format.CtlEnd, format.CtlUnlink, format.CtlRoster:
		if c.Kind == format.CtlRoster { // a roster replaces the deletion records in unlinked files
			e.seal.noteDeletion(h.At.File())
		}
		if replay != nil {
			return replay.applyDirectoryControl(c)
		}
		return nil
	case format.CtlSorted:
		if replay != nil {
			return replay.applySorted(c.Sorted())
		}
		e.files.list(c.Sorted().ID, c.Sorted().End)
		return nil
	case format.CtlCreate:
		e.applyCreate(h, c.Log)
		return nil
	}
	l := e.lookup(c.Log)
	if l == nil {
		if c.Kind != format.CtlCheckpoint {
			return nil // the log was deleted, or the file with its creation record is unlinked
		}
		l = e.addLog(c.Log)
	}
	if replay != nil && c.Kind == format.CtlCheckpoint {
		if err := replay.compareCheckpoint(l, h, c); err != nil {
			return err
		}
	}
	if c.Kind == format.CtlHigh && replay == nil && !l.exists() {
		// High watermarks are queued without the log's lock. This one belongs to a deleted log, whose successor is not
		// created yet. Applying it would make applyCreate mistake the successor for the deleted log.
		return nil
	}
	err := l.applyControl(h, c, replay != nil)
	if c.Kind == format.CtlCheckpoint && replay != nil && replay.hasRebuildMarker {
		// The replay may have missed a commit marker that was copied to a sorted file, and have taken a later abort marker for the end
		// of that transaction. Such a rebuild seals each file before the next, so the capture has all aborted transactions.
		l.mu.Lock()
		l.changes.restored = true
		l.mu.Unlock()
	}
	if c.Kind == format.CtlDelete {
		e.removeLog(l)
	}
	if replay == nil {
		e.write.publishControl(l)
	} else if c.Kind == format.CtlTruncate {
		replay.truncateClaims(c.Log, offset(c.Int()))
	}
	return err
}

var errUnknownControl = errors.New("unknown control record")

// applyControl applies a control record to its log. It is idempotent, because a recovery may apply records whose effect is in the index already.
func (l *Log) applyControl(h *format.FrameHeader, c *format.Control, replaying bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Kind != format.CtlDelete { // a deletion would discard the loaded state anyway
		if err := l.load(); err != nil {
			return err
		}
	}
	l.touch(h.At.File())
	err := l.applyControlLocked(h, c, replaying)
	if c.Kind == format.CtlTruncate { // the records that replace these are not committed yet
		l.highLogged = min(l.highLogged, l.written)
	}
	if replaying {
		l.next = l.written
		l.high = l.highLogged
	}
	l.wakeDrained()
	return err
}

// applyControlLocked dispatches on the record's type. The lock is held.
func (l *Log) applyControlLocked(h *format.FrameHeader, c *format.Control, replaying bool) error {
	switch c.Kind {
	case format.CtlDelete:
		l.applyDelete()
		l.e.seal.noteDeletion(h.At.File())
	case format.CtlTruncate:
		return l.applyTruncate(offset(c.Int()), decodeReopened(c.Body[8:])...)
	case format.CtlStart:
		l.applyStart(offset(c.Int()), stored.DecodeSegment(c.Body[8:]))
	case format.CtlLogStart:
		l.applyTieredStart(offset(c.Int()))
	case format.CtlTieredEnd:
		l.applyTieredEnd(offset(c.Int()))
	case format.CtlState:
		return l.applyState(c.Body)
	case format.CtlEpoch:
		l.applyEpoch(c)
	case format.CtlCheckpoint:
		return l.applyCheckpoint(h, c, replaying)
	case format.CtlHigh:
		l.applyHigh(offset(c.Int()))
	case format.CtlQuarantine:
		l.setQuarantined(max(c.Int(), 0))
	default:
		return errUnknownControl
	}
	return nil
}

func (e *Engine) applyCreate(h *format.FrameHeader, id tp) {
	l := e.lookup(id)
	if l != nil && l.exists() {
		// In a recovery, the file with the deletion record may have been unlinked. The existing log is then an earlier
		// incarnation.
		l.mu.Lock()
		l.touch(h.At.File())
		l.applyDelete()
		l.mu.Unlock()
		e.removeLog(l)
		l = nil
	}
	if l == nil {
		l = e.addLog(id)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.touch(h.At.File())
	if l.state == nil {
		l.state = &stored.LogState{}
	}
	l.created, l.incarnation, l.checkpoint = true, h.Sequence, h.At.File()
	l.changes.state = true
}

// exists reports whether any record has been applied to the log, even if the file with its creation record is unlinked.
func (l *Log) exists() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.created || l.touched != 0 || l.written > 0
}

func (e *Engine) addLog(id tp) *Log {
	l := e.newLog(id)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.logs[id] = l
	e.sorted.invalidate()
	return l
}

func (e *Engine) removeLog(l *Log) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.logs[l.id] == l {
		delete(e.logs, l.id)
		e.sorted.invalidate()
	}
}

func (l *Log) applyDelete() {
	l.e.unlink.noteDeletion(l, l.start, l.written)
	if l.start > 0 && l.start >= l.written {
		l.e.unlink.noteEndOfDelay(l)
	}
	l.dead = true
	l.wakeDrained()
	l.unsealed, l.state = unsealed{}, &stored.LogState{}
	l.changes.deleted = true
}

func (l *Log) applyEpoch(c *format.Control) {
	epoch := kafkaproto.LeaderEpoch(int32(uint32(c.Int() >> 32)))
	start := offset(binary.BigEndian.Uint64(c.Body[4:]))
	if latest, _ := l.state.Epochs.Latest(); epoch > latest {
		l.state.Epochs = l.state.Epochs.Assign(epoch, start)
		l.changes.state = true
	}
	if l.pendingEpoch.Epoch <= epoch {
		l.pendingEpoch.Epoch = -1
	}
}

func (l *Log) applyHigh(hw offset) {
	l.highLogged = hw
}

// applyStart advances the local log start offset. If that is inside a segment, prefix is the part of the segment below
// it, and otherwise nil. A start offset above the log end offset leaves an empty log that continues there.
func (l *Log) applyStart(to offset, prefix *stored.Segment) {
	if to < l.start || to == l.start && prefix == nil {
		return
	}
	l.setDeletedPrefix(prefix)
	l.changes.started, l.retentionSkip = true, retentionSkip{}
	if to == l.start {
		return // only prefix is new: a checkpoint was written or replayed
	}
	l.e.unlink.noteDeletion(l, l.start, to)
	l.changes.erased = l.changes.erased || !l.expiry.covers(l.start, to)
	l.start = to
	l.unsealed.dropBelow(to)
	l.state.Table.ForgetAbortedBelow(to)
	if l.written < to {
		l.written, l.next = to, max(l.next, to)
		l.truncations++
		l.state.Table.Reset() // the skipped offsets may hold markers and later sequence numbers
		l.changes.state = true
	}
	l.forgetEpochs()
}

// setDeletedPrefix sets the part of the first segment that is below the log start offset, or nil if there is none.
func (l *Log) setDeletedPrefix(prefix *stored.Segment) {
	if prefix != nil || l.rare().deletedPrefix != nil {
		l.mutableRare().deletedPrefix = prefix
		l.changes.started = true // so that the index is updated
	}
}

// applyCheckpoint records the position of a checkpoint. In a recovery it also replaces the log's state with the
// checkpoint's, because the files that would otherwise produce that state may have been unlinked.
func (l *Log) applyCheckpoint(h *format.FrameHeader, c *format.Control, replaying bool) error {
	var cp checkpoint
	if err := cp.decode(c.Body); err != nil {
		return err
	}
	l.checkpoint = h.At.File()
	l.since.bytes = uint32(format.ControlHeaderLen + len(c.Body))
	if !replaying {
		return nil
	}
	l.changes.state = true
	return l.restore(&cp)
}

// restore sets the log's state to a checkpoint's.
func (l *Log) restore(cp *checkpoint) error {
	s := &stored.LogState{}
	if err := s.Decode(cp.state); err != nil {
		return err
	}
	l.created = true
	l.incarnation = cp.meta.Incarnation
	l.highLogged = cp.meta.High
	l.setQuarantined(cp.meta.Quarantined)
	if cp.meta.Next < l.written {
		if err := l.applyTruncate(cp.meta.Next); err != nil {
			return err
		}
	}
	l.written = cp.meta.Next
	l.setDeletedPrefix(nil) // the records after the checkpoint set both
	l.setTiered(nil)
	if cp.meta.Start < l.start {
		// The frames replayed so far belong to an earlier incarnation.
		l.start, l.changes.started = cp.meta.Start, true
		l.unsealed.dropBelow(l.start)
	}
	l.applyStart(cp.meta.Start, nil)
	if len(cp.aborted) > 0 {
		s.MutableProducers().Aborted = cp.aborted
	}
	if !l.e.emptyIndex {
		// For sealed files the index is authoritative, and the checkpoint may be stale: compaction by key may have
		// removed markers since. An aborted transaction without its marker would make all later records of its producer
		// count as aborted.
		s.Table.ForgetAbortedBelow(l.sealed)
	}
	l.state = s
	return nil
}
