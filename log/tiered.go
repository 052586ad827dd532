package log

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// Tiered describes the part of a log that is in an object store. Such a log has a log start offset and a local log
// start offset. Retention advances the local one (see LogConfig.Tiered), and AdvanceStart both. The engine never
// accesses the store itself.
type Tiered struct {
	Start kafkaproto.Offset // the log start offset
	End   kafkaproto.Offset // the store has all records in [Start, End)
}

// Carried is the tiered-storage view of a Log. Tiered storage and backups use it.
type Carried struct{ l *Log }

// Carry returns the tiered-storage view of a log.
func Carry(l *Log) Carried { return Carried{l} }

// Tiered returns the part of the log that is in the object store, and false if there is none.
func (c Carried) Tiered() (Tiered, bool) {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if t := c.l.rare().tiered; t != nil {
		return *t, true
	}
	return Tiered{}, false
}

// SetEnd records the offset up to which the log is in the object store. It returns when the record is written and,
// under FlushAlways, durable.
func (c Carried) SetEnd(end kafkaproto.Offset) error {
	l := c.l
	return l.writeControl(never, func() ([]byte, error) {
		var body []byte
		if t := l.rare().tiered; t == nil {
			body = format.AppendControlInt(body, format.CtlLogStart, l.id, int64(l.start))
		} else if t.End == end {
			return nil, nil
		}
		return format.AppendControlInt(body, format.CtlTieredEnd, l.id, int64(end)), nil
	})
}

// Forget records that the store no longer has any part of the log, so that the log starts at its local log start
// offset.
func (c Carried) Forget() error {
	l := c.l
	return l.writeControl(never, func() ([]byte, error) {
		if l.rare().tiered == nil {
			return nil, nil
		}
		return format.AppendControlInt(nil, format.CtlTieredEnd, l.id, int64(kafkaproto.NoOffset)), nil
	})
}

func never() bool { return false }

// Adopt makes a log continue at t.End, with the given leader epochs and the producer state at that offset. The log must
// be empty, or have only records that are in the object store. Adopt returns when the change is written and, under
// FlushAlways, durable.
func (c Carried) Adopt(t Tiered, epochs []EpochStart, producers []ProducerState) error {
	l := c.l
	always := func() bool { return true }
	return l.writeControl(always, func() ([]byte, error) {
		if l.next > t.End || t.Start > t.End {
			return nil, kafkaproto.ErrOffsetOutOfRange.With("log %s ends at %d and cannot continue at %d", l.id, l.next, t.End)
		}
		state := stored.LogState{}
		for _, e := range epochs {
			state.Epochs = append(state.Epochs, leaderepoch.Entry{Epoch: e.Epoch, Start: e.Start})
		}
		for i := range producers {
			state.MutableProducers().Restore(&producers[i])
		}
		l.next = t.End
		body := appendTiered(nil, l.id, &t)
		body = appendStart(body, l.id, t.End, nil)
		return format.AppendControl(body, format.CtlState, l.id, state.Encode()), nil
	})
}

// Take sets the tiered range and the leader epochs of a log that was copied from another directory.
func (c Carried) Take(t Tiered, epochs []EpochStart) error {
	l := c.l
	return l.writeControl(never, func() ([]byte, error) {
		state := stored.LogState{Table: l.state.Table}
		for _, e := range epochs {
			state.Epochs = append(state.Epochs, leaderepoch.Entry{Epoch: e.Epoch, Start: e.Start})
		}
		return format.AppendControl(appendTiered(nil, l.id, &t), format.CtlState, l.id, state.Encode()), nil
	})
}

// CopyProducers replaces the producer state of a complete copy with that of its original. The copied batches are not enough to rebuild it,
// because a producer's last batch may be only in the object store.
func (c Carried) CopyProducers(original *Log) error {
	state := stored.LogState{}
	original.mu.Lock()
	err := original.load()
	if err == nil {
		state.Table = original.state.Producers().CloneWritten()
	}
	original.mu.Unlock()
	if err != nil {
		return err
	}
	return c.l.writeControl(never, func() ([]byte, error) {
		state.Epochs = c.l.state.Epochs
		return format.AppendControl(nil, format.CtlState, c.l.id, state.Encode()), nil
	})
}

// logStart returns the log start offset, given the local log start offset.
func (r *rareState) logStart(local offset) offset {
	if r.tiered != nil {
		return r.tiered.Start
	}
	return local
}

// The following methods apply control records. The log's lock is held.

// setTiered replaces the log's tiered range.
func (l *Log) setTiered(t *Tiered) {
	if t != nil || l.rare().tiered != nil {
		l.mutableRare().tiered = t
		l.changes.tiered = true
	}
}

// applyTieredEnd applies the record of Carried.SetEnd or Carried.Forget.
func (l *Log) applyTieredEnd(end offset) {
	if end < 0 {
		l.noteTieredStart(l.start)
		l.setTiered(nil)
		l.forgetEpochs()
		return
	}
	l.setTiered(&Tiered{l.rare().logStart(l.start), end})
	l.retentionSkip = retentionSkip{}
}

// applyTieredStart advances the log start offset of a tiered log. The first such record marks the log as tiered.
func (l *Log) applyTieredStart(to offset) {
	t := Tiered{Start: to, End: to}
	if old := l.rare().tiered; old != nil {
		t = Tiered{max(to, old.Start), old.End}
	}
	l.noteTieredStart(t.Start)
	l.setTiered(&t)
	l.forgetEpochs()
}

// noteTieredStart is called before the log start offset of a tiered log is set. The disk may still hold expired local
// copies of the records that it passes, whose deletion deadline then starts (expiry.go).
func (l *Log) noteTieredStart(to offset) {
	t := l.rare().tiered
	if t == nil || t.Start >= min(to, l.start) || l.cfg.SameLimits && t.Start >= l.expiry.stored.Value().LoweredAt {
		return
	}
	l.changes.untiered = true
	l.e.unlink.noteEndOfDelay(l)
}

// applyState replaces the epochs and producers.
func (l *Log) applyState(body []byte) error {
	s := &stored.LogState{}
	if err := s.Decode(body); err != nil {
		return err
	}
	if aborted := l.state.Producers().Aborted; len(aborted) > 0 {
		s.MutableProducers().Aborted = aborted // neither the record nor the index has them
	}
	l.state, l.changes.state = s, true
	return nil
}

// forgetEpochs removes the leader epochs that ended below the log start offset.
func (l *Log) forgetEpochs() {
	if e := l.state.Epochs.Advance(l.rare().logStart(l.start)); len(e) != len(l.state.Epochs) || len(e) > 0 && e[0] != l.state.Epochs[0] {
		l.state.Epochs = e
		l.changes.state = true
	}
}

// truncateTiered lowers the tiered end to a truncation offset, because the store's records above it may be from a
// divergent history.
func (l *Log) truncateTiered(to offset) {
	if t := l.rare().tiered; t != nil && t.End > to {
		l.setTiered(&Tiered{t.Start, to})
	}
}

// appendTiered appends the records that restate the tiered range, for example after a checkpoint.
func appendTiered(dst []byte, id tp, t *Tiered) []byte {
	dst = format.AppendControlInt(dst, format.CtlLogStart, id, int64(t.Start))
	return format.AppendControlInt(dst, format.CtlTieredEnd, id, int64(t.End))
}
