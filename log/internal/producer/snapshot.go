package producer

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/varint"
)

// MinProducersForDelta is the size from which a producer table is stored with a delta.
const MinProducersForDelta = 64

// Encode appends the written state of all producers. They are sorted, so that equal states have equal bytes.
func (t *Table) Encode(b []byte) []byte { return appendProducers(b, t.byID, &t.packed) }

// Snapshot appends either a base, like Encode, or a delta with the producers that have written since the last base. Every result must be
// stored, in order. log/internal/index/producers.go has the design.
func (t *Table) Snapshot(b []byte) (encoded []byte, delta bool) {
	t.deltaCost += len(t.changed)
	if t.changed != nil && t.deltaCost <= t.Size()/4 {
		return appendProducers(b, t.changed, &packedProducers{}), true
	}
	t.changed = nil
	t.deltaCost = 0
	if t.Size() >= minProducersToPack {
		t.pack()
	}
	if t.Size() >= MinProducersForDelta {
		t.changed = map[kafkaproto.ProducerID]*versions{}
	}
	return t.Encode(b), false
}

// ApplyDelta applies a decoded delta to its decoded base.
func (t *Table) ApplyDelta(newer *Table) {
	for id, p := range newer.all() {
		*t.get(id) = *p
	}
	t.open = slices.DeleteFunc(t.open, func(o OpenTxn) bool { return newer.find(o.Producer) != nil })
	t.open = append(t.open, newer.open...)
	slices.SortFunc(t.open, func(a, b OpenTxn) int { return int(a.First - b.First) })
}

func appendProducers(b []byte, producers map[kafkaproto.ProducerID]*versions, packed *packedProducers) []byte {
	ids := make([]kafkaproto.ProducerID, 0, len(producers))
	for id, p := range producers {
		if p.written.hasState() {
			ids = append(ids, id)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(ids)+packed.count))
	b = slices.Grow(b, len(packed.data))
	packed.merge(producers, ids, func(_ kafkaproto.ProducerID, encoded []byte) { b = append(b, encoded...) })
	return b
}

func (p *Entry) encode(b []byte, id kafkaproto.ProducerID) []byte {
	b = binary.AppendVarint(b, int64(id))
	b = binary.AppendVarint(b, int64(p.epoch))
	b = binary.AppendVarint(b, int64(p.coordinatorEpoch))
	b = binary.AppendVarint(b, p.lastTime)
	b = binary.AppendVarint(b, int64(p.txnStart))
	b = append(b, p.n)
	for _, m := range p.batches[:p.n] {
		b = binary.AppendVarint(b, int64(m.lastSeq))
		b = binary.AppendVarint(b, int64(m.delta))
		b = binary.AppendVarint(b, int64(m.Last))
		b = binary.AppendVarint(b, m.Time)
	}
	return b
}

// Decode reads the result of Encode or Snapshot. It returns nil if there are no producers. The caller must check r.Bad.
func Decode(r *varint.Reader) *Table {
	n := r.Count()
	if n == 0 {
		return nil
	}
	t := &Table{}
	for ; n > 0; n-- {
		id, d := readProducer(r)
		if r.Bad {
			break
		}
		p := t.get(id)
		p.written, p.assigned = d, d
		if d.txnStart >= 0 {
			t.open = append(t.open, OpenTxn{id, d.txnStart})
		}
	}
	slices.SortFunc(t.open, func(a, b OpenTxn) int { return int(a.First - b.First) })
	if t.Size() >= minProducersToPack {
		t.pack()
	}
	return t
}

func readProducer(r *varint.Reader) (kafkaproto.ProducerID, Entry) {
	id := kafkaproto.ProducerID(r.Int())
	d := Entry{
		epoch: int16(r.Int()), coordinatorEpoch: int32(r.Int()), lastTime: r.Int(), txnStart: kafkaproto.Offset(r.Int()), n: r.Byte(),
	}
	if d.n > RetainedBatches {
		r.Bad = true
		return id, d
	}
	for i := range d.n {
		d.batches[i] = BatchMeta{lastSeq: int32(r.Int()), delta: int32(r.Int()), Last: kafkaproto.Offset(r.Int()), Time: r.Int()}
	}
	return id, d
}
