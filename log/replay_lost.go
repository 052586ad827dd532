package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Lost frames normally show as a gap before the next data frame of their log. Two things hide that gap:
//
//   - A checkpoint in between sets the log's end, and so bridges it.
//   - The lost frames were a truncation and the records that replaced the removed ones. The log then has the removed records in their
//     place, and continues without a gap. Its last leader epoch matches the leader's, so replication would never notice.

var (
	errReplaced      = errors.New("these records were replaced by ones that are lost")
	errMayBeReplaced = errors.New("the leader epoch changes after a corrupt range, which may have held a truncation")
)

// compareCheckpoint makes holes where the log lacks records that a checkpoint accounts for. It precedes the checkpoint's application.
func (r *replay) compareCheckpoint(l *Log, h *frameHeader, c *control) error {
	if !r.loss.recorded || r.marked {
		return nil // for a rebuild see markLostOffsets
	}
	var cp checkpoint
	var state logState
	if err := cp.decode(c.body); err != nil {
		return err
	}
	if err := state.decode(cp.state); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	if r.loss.lastUnknown != 0 && !r.rebuild {
		end := min(l.written, cp.meta.next)
		if first := firstDifference(l.state.epochs, state.epochs, max(l.start, cp.meta.start), end); first < end {
			if err := r.noteHole(l, h, first, end-1, errReplaced); err != nil {
				return err
			}
		}
	}
	if first := max(l.written, cp.meta.start); first < cp.meta.next {
		return r.noteHole(l, h, first, cp.meta.next-1, errGap)
	}
	return nil
}

// firstDifference returns the first offset in [from, end) that two tables assign to different epochs, or end.
func firstDifference(a, b epochTable, from, end offset) offset {
	for _, e := range slices.Concat(a, b) {
		if at := max(e.start, from); at < end && a.at(at) != b.at(at) {
			end = at
		}
	}
	return end
}

// mayBeReplaced examines the first data frame of a log after a skipped range. If it has the epoch of the record before it, one leader
// wrote both, and nothing was replaced. Otherwise only the leader can tell. A hole at the frame makes the follower truncate it and fetch with
// the epoch of that record, which finds any divergence. The lock is held.
func (a *acceptedLoss) mayBeReplaced(l *Log, payload []byte) bool {
	if !a.e.opts.Refetch || a.onlyReplicas[l.id] || l.written <= l.start {
		return false
	}
	b, _, err := kafkaproto.NextBatch(payload)
	return err != nil || b.PartitionLeaderEpoch() != l.state.epochs.at(l.written-1)
}
