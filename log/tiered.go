package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
)

// Tiered says what an object store has of a log. Such a log has two starts: the log start offset, from which on it can be read, and the start of
// what is on this disk. Retention moves the second one (see LogConfig.Tiered), and AdvanceStart both. The engine never asks the store itself.
type Tiered struct {
	Start kafkaproto.Offset // the log start offset
	End   kafkaproto.Offset // from Start up to here the store has everything
}

// Carried is the tiered-storage view of a Log.
type Carried struct{ l *Log }

// Carry returns the tiered-storage view of a log.
func Carry(l *Log) Carried { return Carried{l} }

// Tiered returns what the object store has of the log, and false if it has nothing.
func (c Carried) Tiered() (Tiered, bool) {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if t := c.l.rare().tiered; t != nil {
		return *t, true
	}
	return Tiered{}, false
}

// SetEnd notes up to where the object store has the log. It returns when this is written; under FlushAlways, when it is durable.
func (c Carried) SetEnd(end kafkaproto.Offset) error {
	l := c.l
	return l.control(never, func() ([]byte, error) {
		var body []byte
		if t := l.rare().tiered; t == nil {
			body = appendControlInt(body, ctlLogStart, l.id, int64(l.start))
		} else if t.End == end {
			return nil, nil
		}
		return appendControlInt(body, ctlTieredEnd, l.id, int64(end)), nil
	})
}

// Forget notes that the store has nothing of the log any more, so that the log begins where this disk has it.
func (c Carried) Forget() error {
	l := c.l
	return l.control(never, func() ([]byte, error) {
		if l.rare().tiered == nil {
			return nil, nil
		}
		return appendControlInt(nil, ctlTieredEnd, l.id, int64(kafkaproto.NoOffset)), nil
	})
}

func never() bool { return false }

// Adopt makes an empty log, or one whose records the object store has all, go on at t.End. The epochs are those of the log so far, the producers as they
// were there. It returns when this is written; under FlushAlways, when it is durable.
func (c Carried) Adopt(t Tiered, epochs []EpochStart, producers []ProducerState) error {
	l := c.l
	always := func() bool { return true }
	return l.control(always, func() ([]byte, error) {
		if l.next > t.End || t.Start > t.End {
			return nil, kafkaproto.ErrOffsetOutOfRange.With("log %s ends at %d and cannot continue at %d", l.id, l.next, t.End)
		}
		state := logState{}
		for _, e := range epochs {
			state.epochs = append(state.epochs, epochEntry{e.Epoch, e.Start})
		}
		for i := range producers {
			state.ownProducers().get(producers[i].ID).written = producers[i].data()
		}
		l.next = t.End
		body := appendTiered(nil, l.id, &t)
		body = appendStart(body, l.id, t.End, nil)
		return appendControl(body, ctlState, l.id, state.encode()), nil
	})
}

// Take notes what the store has of a log that was copied from another directory, and the leader epochs of that part.
func (c Carried) Take(t Tiered, epochs []EpochStart) error {
	l := c.l
	return l.control(never, func() ([]byte, error) {
		state := logState{table: l.state.table}
		for _, e := range epochs {
			state.epochs = append(state.epochs, epochEntry{e.Epoch, e.Start})
		}
		return appendControl(appendTiered(nil, l.id, &t), ctlState, l.id, state.encode()), nil
	})
}

// CopyProducers replaces the producer state of a complete copy with that of its original. The copied batches are not enough to rebuild it,
// because a producer's last batch may be only in the object store.
func (c Carried) CopyProducers(original *Log) error {
	state := logState{}
	original.mu.Lock()
	err := original.load()
	if err == nil {
		for id, p := range original.state.producers().all() {
			state.ownProducers().get(id).written = p.written
		}
	}
	original.mu.Unlock()
	if err != nil {
		return err
	}
	return c.l.control(never, func() ([]byte, error) {
		state.epochs = c.l.state.epochs
		return appendControl(nil, ctlState, c.l.id, state.encode()), nil
	})
}

// data is the reverse of producerData.describe.
func (p *ProducerState) data() producerData {
	d := producerData{epoch: int16(p.Epoch), coordinatorEpoch: p.CoordinatorEpoch, lastTime: int64(p.LastTimestamp), txnStart: p.TxnStart}
	if p.LastSequence >= 0 {
		d.n = 1
		d.batches[0] = batchMeta{lastSeq: p.LastSequence, delta: p.OffsetDelta, last: p.LastOffset, time: int64(p.LastTimestamp)}
	}
	return d
}

// logStart is the log start offset of a log that is on this disk from local on.
func (r *rareState) logStart(local offset) offset {
	if r.tiered != nil {
		return r.tiered.Start
	}
	return local
}

// The next ones apply records. The log's lock is held.

// setTiered replaces what is known of the object store.
func (l *Log) setTiered(t *Tiered) {
	if t != nil || l.rare().tiered != nil {
		l.ownRare().tiered = t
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

// applyTieredStart moves the log start offset of a tiered log. The first record of that kind says that the log is tiered.
func (l *Log) applyTieredStart(to offset) {
	t := Tiered{Start: to, End: to}
	if old := l.rare().tiered; old != nil {
		t = Tiered{max(to, old.Start), old.End}
	}
	l.noteTieredStart(t.Start)
	l.setTiered(&t)
	l.forgetEpochs()
}

// noteTieredStart is called before the log start offset of a tiered log is set. The disk may have expired copies of what it passes.
func (l *Log) noteTieredStart(to offset) {
	t := l.rare().tiered
	if t == nil || t.Start >= min(to, l.start) || l.cfg.SameLimits && t.Start >= l.expiry.stored.Value().loweredAt {
		return
	}
	l.changes.untiered = true
	l.e.unlink.noteEndOfDelay(l)
}

// applyState replaces the epochs and producers.
func (l *Log) applyState(body []byte) error {
	s := &logState{}
	if err := s.decode(body); err != nil {
		return err
	}
	if aborted := l.state.producers().aborted; len(aborted) > 0 {
		s.ownProducers().aborted = aborted // neither the record nor the index has them
	}
	l.state, l.changes.state = s, true
	return nil
}

// forgetEpochs removes the leader epochs that ended below the log start offset.
func (l *Log) forgetEpochs() {
	if e := l.state.epochs.advance(l.rare().logStart(l.start)); len(e) != len(l.state.epochs) || len(e) > 0 && e[0] != l.state.epochs[0] {
		l.state.epochs = e
		l.changes.state = true
	}
}

// truncateTiered lowers the tiered end to a truncation: what the store has behind it may be another history.
func (l *Log) truncateTiered(to offset) {
	if t := l.rare().tiered; t != nil && t.End > to {
		l.setTiered(&Tiered{t.Start, to})
	}
}

// appendTiered appends the records that repeat what is known of the object store, behind a checkpoint.
func appendTiered(dst []byte, id tp, t *Tiered) []byte {
	dst = appendControlInt(dst, ctlLogStart, id, int64(t.Start))
	return appendControlInt(dst, ctlTieredEnd, id, int64(t.End))
}

const tieredLen = 8 + 8

func (t *Tiered) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(t.Start)), uint64(t.End))
}

func decodeTiered(b []byte) (*Tiered, error) {
	if len(b) != tieredLen {
		return nil, errIndex
	}
	return &Tiered{offset(binary.BigEndian.Uint64(b)), offset(binary.BigEndian.Uint64(b[8:]))}, nil
}

// loadTiered sets what is known of the object store.
func (x *index) loadTiered(logs map[tp]*Log) error {
	return x.scan([]byte{keyTiered}, []byte{keyTiered + 1}, func(k, v []byte) (bool, error) {
		id, err := decodeLogKey(k)
		if err != nil {
			return false, err
		}
		t, err := decodeTiered(v)
		if l := logs[id]; l != nil && err == nil {
			l.ownRare().tiered = t
		}
		return true, err
	})
}
