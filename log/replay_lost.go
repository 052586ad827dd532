package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// Lost frames normally appear as an offset gap before the next data frame of their log. Two cases hide that gap:
//
//   - A checkpoint in between sets the log end offset, and so bridges the gap.
//   - The lost frames were a truncation and the records that replaced the removed ones. The log then keeps the removed
//     records and continues without a gap.
//
// For example, a follower has offsets 0-9 from leader epoch 1. It truncates to 5 and fetches 5-9 from epoch 2, and
// these frames are lost. The next intact frame has 10-14 from epoch 2. The log looks contiguous and its last epoch
// matches the leader's, so replication would never notice that 5-9 have diverged.

var (
	errReplaced      = errors.New("these records were replaced by ones that are lost")
	errMayBeReplaced = errors.New("the leader epoch changes after a corrupt range, which may have held a truncation")
)

// compareCheckpoint adds holes where the log lacks records that a checkpoint accounts for, or has them from another
// leader epoch. It must be called before the checkpoint is applied.
func (r *replay) compareCheckpoint(l *Log, h *format.FrameHeader, c *format.Control) error {
	if !r.loss.recorded || r.hasRebuildMarker {
		return nil // for a rebuild see markLostOffsets
	}
	var cp checkpoint
	var state stored.LogState
	if err := cp.decode(c.Body); err != nil {
		return err
	}
	if err := state.Decode(cp.state); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	if r.loss.lastUnknown != 0 && !r.rebuild {
		end := min(l.written, cp.meta.Next)
		if first := firstDifference(l.state.Epochs, state.Epochs, max(l.start, cp.meta.Start), end); first < end {
			if err := r.noteHole(l, h, first, end-1, errReplaced); err != nil {
				return err
			}
		}
	}
	if first := max(l.written, cp.meta.Start); first < cp.meta.Next {
		return r.noteHole(l, h, first, cp.meta.Next-1, errGap)
	}
	return nil
}

// firstDifference returns the first offset in [from, end) that two tables assign to different epochs, or end.
func firstDifference(a, b leaderepoch.Table, from, end offset) offset {
	for _, e := range slices.Concat(a, b) {
		if at := max(e.Start, from); at < end && a.At(at) != b.At(at) {
			end = at
		}
	}
	return end
}

// mayBeReplaced examines the first data frame of a log after a skipped range, and reports whether that range may have
// held a truncation. The lock is held.
//
// If the frame has the leader epoch of the preceding record, one leader wrote both, and nothing was replaced. Otherwise
// only the leader can decide. A hole at the frame makes the follower truncate it and fetch with the epoch of the
// preceding record, which detects any divergence. That requires a caller that refetches, another replica, and a
// preceding record.
func (a *acceptedLoss) mayBeReplaced(l *Log, payload []byte) bool {
	if !a.e.opts.Refetch || a.onlyReplicas[l.id] || l.written <= l.start {
		return false
	}
	b, _, err := kafkaproto.NextBatch(payload)
	return err != nil || b.PartitionLeaderEpoch() != l.state.Epochs.At(l.written-1)
}
