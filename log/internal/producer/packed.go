package producer

import (
	"cmp"
	"iter"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/varint"
)

// A log remembers a producer for a day after its last write, so with short-lived clients nearly all of them are idle. A large table
// keeps idle producers packed, in the encoding of a snapshot. They then take a fraction of the memory, the garbage collector does not
// scan them, and a snapshot only copies their bytes.
//
// A producer is either in Table.byID or packed, never both. It is unpacked before any change. One with an open transaction or a
// queued batch is never packed.

const (
	// minProducersToPack is the size from which a table is packed when it is loaded or stored in full.
	minProducersToPack = 64
	// MinNewToPack is the number of new producers from which it is also packed in between.
	MinNewToPack = 256
)

// packedProducers is a set of encoded producers.
type packedProducers struct {
	data  []byte
	slots []packedSlot // sorted by id
	count int          // of the slots that are not removed
}

type packedSlot struct {
	id   kafkaproto.ProducerID
	at   uint32
	size uint32 // 0: removed
}

// find returns nil if the producer is not in the set.
func (p *packedProducers) find(id kafkaproto.ProducerID) *packedSlot {
	i, found := slices.BinarySearchFunc(p.slots, id, func(s packedSlot, id kafkaproto.ProducerID) int { return cmp.Compare(s.id, id) })
	if !found || p.slots[i].size == 0 {
		return nil
	}
	return &p.slots[i]
}

func (p *packedProducers) bytes(s *packedSlot) []byte { return p.data[s.at:][:s.size] }

func (p *packedProducers) decode(s *packedSlot) Entry {
	r := varint.Reader{Rest: p.bytes(s)}
	_, d := readProducer(&r)
	return d
}

func (p *packedProducers) remove(s *packedSlot) {
	s.size = 0
	p.count--
}

// all yields the producers. The caller may remove them meanwhile.
func (p *packedProducers) all() iter.Seq2[*packedSlot, Entry] {
	return func(yield func(*packedSlot, Entry) bool) {
		for i := range p.slots {
			if s := &p.slots[i]; s.size > 0 && !yield(s, p.decode(s)) {
				return
			}
		}
	}
}

// merge calls each with the encoding of the packed producers and of some others, in the order of their ids. It sorts ids, which selects
// the others. The bytes are valid during the call.
func (p *packedProducers) merge(others map[kafkaproto.ProducerID]*versions, ids []kafkaproto.ProducerID, each func(kafkaproto.ProducerID, []byte)) {
	slices.Sort(ids)
	var encoded []byte
	for slots := p.slots; len(slots) > 0 || len(ids) > 0; {
		if len(slots) == 0 || len(ids) > 0 && ids[0] < slots[0].id {
			encoded = others[ids[0]].written.encode(encoded[:0], ids[0])
			each(ids[0], encoded)
			ids = ids[1:]
			continue
		}
		if s := &slots[0]; s.size > 0 {
			each(s.id, p.bytes(s))
		}
		slots = slots[1:]
	}
}

// pack packs all idle producers, and frees the memory of removed ones. Earlier results of get become invalid.
func (t *Table) pack() {
	var idle []kafkaproto.ProducerID
	busy := map[kafkaproto.ProducerID]*versions{}
	for id, p := range t.byID {
		if p.inFlight == 0 && p.written.txnStart < 0 && p.written.hasState() {
			idle = append(idle, id)
		} else {
			busy[id] = p
		}
	}
	count := t.packed.count + len(idle)
	slots := make([]packedSlot, 0, count)
	data := make([]byte, 0, count*(len(t.packed.data)/max(len(t.packed.slots), 1)+1))
	t.packed.merge(t.byID, idle, func(id kafkaproto.ProducerID, encoded []byte) {
		slots = append(slots, packedSlot{id, uint32(len(data)), uint32(len(encoded))})
		data = append(data, encoded...)
	})
	t.packed = packedProducers{data: data, slots: slots, count: count}
	t.byID = busy
	t.added = 0
	t.changed = nil
}

// Size returns the number of producers.
func (t *Table) Size() int { return len(t.byID) + t.packed.count }

// PackedCount returns how many of them are packed.
func (t *Table) PackedCount() int { return t.packed.count }

// Memory estimates the bytes of the producers.
func (t *Table) Memory() int64 {
	const unpackedBytes, slotBytes = 400, 16
	return int64(len(t.byID))*unpackedBytes + int64(len(t.packed.slots))*slotBytes + int64(len(t.packed.data))
}

// find returns a producer for reading, or nil if it is unknown.
func (t *Table) find(id kafkaproto.ProducerID) *versions {
	if p := t.byID[id]; p != nil {
		return p
	}
	s := t.packed.find(id)
	if s == nil {
		return nil
	}
	d := t.packed.decode(s)
	return &versions{assigned: d, written: d}
}

// all yields the producers for reading, in any order. Each is valid until the next one.
func (t *Table) all() iter.Seq2[kafkaproto.ProducerID, *versions] {
	return func(yield func(kafkaproto.ProducerID, *versions) bool) {
		for id, p := range t.byID {
			if !yield(id, p) {
				return
			}
		}
		var p versions
		for s, d := range t.packed.all() {
			p = versions{assigned: d, written: d}
			if !yield(s.id, &p) {
				return
			}
		}
	}
}
