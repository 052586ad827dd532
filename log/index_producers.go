package log

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// A log remembers a producer for a day after its last write. Writing all of them to the index with every WAL file would make departed
// producers as expensive as active ones. So a large table is stored as a base (indexkey.State) and a delta (indexkey.Delta) with the leader epochs
// and the producers that have written since. A new base is written after any other change of the table, and when the deltas add up to a
// quarter of it: the producers in a delta may have departed too.
//
// Releases up to 0.2.0 would read the base alone. So a clean shutdown merges all deltas, and until then engineState has a field that
// makes those releases rebuild the index.

// minProducersForDelta is the size from which a producer table is stored with a delta.
const minProducersForDelta = 64

// snapshot encodes the state for the index. Every result must be stored, in order.
func (s *logState) snapshot() (encoded []byte, delta bool) {
	t := s.table
	if t == nil {
		return s.encode(), false
	}
	t.deltaCost += len(t.changed)
	if t.changed != nil && t.deltaCost <= t.size()/4 {
		return s.encodeWith(t.changed, &packedProducers{}), true
	}
	t.changed = nil
	t.deltaCost = 0
	if t.size() >= minProducersToPack {
		t.pack()
	}
	if t.size() >= minProducersForDelta {
		t.changed = map[kafkaproto.ProducerID]*producer{}
	}
	return s.encode(), false
}

// setState stores the result of snapshot.
func (b *indexChange) setState(id tp, encoded []byte, delta bool) {
	deltas := &b.s.e.index.hasDeltas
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

// state reads the leader epochs and the producers of a log.
func (x *index) state(id tp) (*logState, error) {
	s := &logState{}
	v, err := x.get(indexkey.OfLog(nil, indexkey.State, id))
	if err != nil || v == nil {
		return s, err
	}
	if err := s.decode(v); err != nil || !x.hasDeltas.Load() {
		return s, err
	}
	if v, err = x.get(indexkey.OfLog(nil, indexkey.Delta, id)); err != nil || v == nil {
		return s, err
	}
	var delta logState
	if err := delta.decode(v); err != nil {
		return nil, err
	}
	if s.table == nil {
		return nil, errState
	}
	s.epochs = delta.epochs
	t, newer := s.table, delta.producers()
	for id, p := range newer.all() {
		*t.get(id) = *p
	}
	t.open = slices.DeleteFunc(t.open, func(o openTxn) bool { return newer.find(o.producer) != nil })
	t.open = append(t.open, newer.open...)
	slices.SortFunc(t.open, func(a, b openTxn) int { return int(a.first - b.first) })
	return s, nil
}

// mergeDeltas replaces every base and its delta by a new base. It follows the last seal.
func (s *sealer) mergeDeltas() error {
	x := s.e.index
	if !x.hasDeltas.Load() {
		return nil
	}
	b := s.newChange()
	err := x.scan([]byte{indexkey.Delta}, []byte{indexkey.Delta + 1}, func(k, _ []byte) (bool, error) {
		id, err := indexkey.DecodeLog(k)
		if err != nil {
			return false, err
		}
		state, err := x.state(id)
		if err == nil {
			b.setState(id, state.encode(), false)
		}
		return true, err
	})
	if err != nil {
		return err
	}
	state, err := x.engineState()
	if err != nil {
		return err
	}
	state.hasDeltas = false
	b.set([]byte{indexkey.Engine}, state.encode())
	return x.ingest(b.write())
}
