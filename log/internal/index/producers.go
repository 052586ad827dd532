package index

import (
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// A log remembers a producer for a day after its last write. Writing all of them to the index with every WAL file would make departed
// producers as expensive as active ones. So a large table is stored as a base (indexkey.State) and a delta (indexkey.Delta) with the leader epochs
// and the producers that have written since. A new base is written after any other change of the table, and when the deltas add up to a
// quarter of it: the producers in a delta may have departed too.

// SetState stores the result of snapshot.
func (b *Batch) SetState(id tp, encoded []byte, delta bool) {
	deltas := &b.x.hasDeltas
	if delta {
		deltas.Store(true)
		b.set(indexkey.OfLog(nil, indexkey.Delta, id), encoded)
		return
	}
	b.set(indexkey.OfLog(nil, indexkey.State, id), encoded)
	if deltas.Load() {
		b.set(indexkey.OfLog(nil, indexkey.Delta, id), nil)
	}
}

// State reads the leader epochs and the producers of a log.
func (x *Index) State(id tp) (*stored.LogState, error) {
	s := &stored.LogState{}
	v, err := x.get(indexkey.OfLog(nil, indexkey.State, id))
	if err != nil || v == nil {
		return s, err
	}
	if err := s.Decode(v); err != nil || !x.hasDeltas.Load() {
		return s, err
	}
	if v, err = x.get(indexkey.OfLog(nil, indexkey.Delta, id)); err != nil || v == nil {
		return s, err
	}
	var delta stored.LogState
	if err := delta.Decode(v); err != nil {
		return nil, err
	}
	if s.Table == nil {
		return nil, stored.ErrMalformedState
	}
	s.Epochs = delta.Epochs
	s.Table.ApplyDelta(delta.Producers())
	return s, nil
}
