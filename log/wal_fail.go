package log

import (
	"fmt"

	"github.com/streambus/streambus/internal/system/env"
)

// handleWriteError handles a write that has failed, possibly after writing a part of its frames.
//
// If the disk is full, all queued items fail and their logs are rolled back to their written end. The next frame goes
// to a new file, because garbage may follow the last valid frame. Any other error fails the engine permanently
// (Engine.fail).
func (w *writer) handleWriteError(items []item, plans []framePlan, later []item, cause error) {
	if !env.IsNoSpace(cause) || w.e.Failed() != nil {
		w.e.fail(fmt.Errorf("write the WAL: %w", cause))
		w.rejectQueued(items, plans, later, w.e.Failed())
		return
	}
	w.broken = true
	w.e.disk.set(true, true, 0)
	w.rejectQueued(items, plans, later, asStorageError(fmt.Errorf("%w: %w", ErrFull, cause)))
}

// rejectQueued fails everything that is not written with err: the items of the plans, the later items of the write
// group, and the items that were queued meanwhile. None of these can be kept, because their offsets and sequence
// numbers may follow those of a failed item. The queue rejects new items until all logs are rolled back.
func (w *writer) rejectQueued(items []item, plans []framePlan, later []item, err error) {
	var undo []item
	for i := range plans {
		for j := plans[i].head; j != noItem; j = items[j].next {
			undo = append(undo, items[j])
		}
	}
	undo = append(undo, later...)
	undo = append(undo, w.e.queue.setRejection(err)...)
	for i := range undo {
		for _, l := range []*Log{undo[i].log, undo[i].owner} {
			if l != nil {
				l.rollback()
			}
		}
	}
	released := int64(0)
	for i := range undo {
		if undo[i].log != nil {
			released += int64(len(undo[i].data))
		}
		if undo[i].done != nil {
			undo[i].done(err)
		}
	}
	w.e.flow.Release(released)
	if w.e.Failed() == nil {
		w.e.queue.setRejection(nil)
	}
}

// rollback reverts the offsets and the producer state that were assigned to batches that will not be written.
func (l *Log) rollback() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = l.written
	if l.state != nil {
		l.state.Table.Rollback()
	}
	l.wakeDrained()
}
