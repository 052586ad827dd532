package kafkaimport

import (
	"hash/crc32"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/kafkaproto"
)

// Producer is the state of a producer behind one of its batches. Offsets and sequences that it does not have are -1.
type Producer struct {
	ID               kafkaproto.ProducerID
	Epoch            kafkaproto.ProducerEpoch
	LastSequence     int32
	LastOffset       kafkaproto.Offset
	OffsetDelta      int32
	LastTimestamp    kafkaproto.Timestamp
	CoordinatorEpoch int32
	TxnStart         kafkaproto.Offset
}

// Producers is the state of a log's producers at one offset.
type Producers struct {
	recent map[kafkaproto.ProducerID][]Producer        // behind each of the last batches; the last one is the present state
	open   map[kafkaproto.ProducerID]kafkaproto.Offset // where their transactions begin
}

const (
	recentBatches    = 5 // that a producer may send again
	producerEntryLen = 46
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NewProducers returns the state of a log without producers.
func NewProducers() *Producers {
	return &Producers{map[kafkaproto.ProducerID][]Producer{}, map[kafkaproto.ProducerID]kafkaproto.Offset{}}
}

// ReadProducers reads a .snapshot file. The error is ErrDamaged.
func ReadProducers(data []byte) (*Producers, error) {
	r := kbin.Reader{Src: data}
	if version, crc := r.Int16(), r.Uint32(); version != 1 || crc != crc32.Checksum(r.Src, castagnoli) {
		return nil, damaged("wrong CRC or version")
	}
	if count := int(r.Int32()); !r.Ok() || count*producerEntryLen != len(r.Src) {
		return nil, damaged("%d producers in %d bytes", count, len(data))
	}
	all := NewProducers()
	for len(r.Src) > 0 {
		p := Producer{
			kafkaproto.ProducerID(r.Int64()), kafkaproto.ProducerEpoch(r.Int16()), r.Int32(), kafkaproto.Offset(r.Int64()), r.Int32(),
			kafkaproto.Timestamp(r.Int64()), r.Int32(), kafkaproto.Offset(r.Int64()),
		}
		if all.recent[p.ID] = []Producer{p}; p.TxnStart >= 0 {
			all.open[p.ID] = p.TxnStart
		}
	}
	return all, nil
}

// Apply takes in the log's next batch. If that aborts a transaction, it returns it and true.
func (all *Producers) Apply(b kafkaproto.Batch) (Aborted, bool) {
	id := b.ProducerID()
	if id < 0 {
		return Aborted{}, false
	}
	p, earlier := Producer{ID: id, Epoch: kafkaproto.NoProducerEpoch, CoordinatorEpoch: -1, TxnStart: -1}, all.recent[id]
	if n := len(earlier); n > 0 {
		p, earlier = earlier[n-1], earlier[:n-1]
	}
	if p.Epoch != b.ProducerEpoch() {
		p.Epoch, p.LastSequence, p.LastOffset, p.OffsetDelta, earlier = b.ProducerEpoch(), -1, -1, 0, nil
	}
	var txn Aborted
	var aborted bool
	if b.IsControl() {
		txn, aborted = all.endTransaction(&p, b)
	} else {
		if p.LastOffset >= 0 {
			earlier = append(earlier[max(0, len(earlier)+2-recentBatches):], p)
		}
		p.LastSequence, p.LastOffset, p.OffsetDelta = b.LastSequence(), b.LastOffset(), b.LastOffsetDelta()
		if b.IsTransactional() && p.TxnStart < 0 {
			p.TxnStart, all.open[id] = b.BaseOffset(), b.BaseOffset()
		}
	}
	p.LastTimestamp = b.MaxTimestamp()
	all.recent[id] = append(earlier, p)
	return txn, aborted
}

func (all *Producers) endTransaction(p *Producer, marker kafkaproto.Batch) (Aborted, bool) {
	kind, coordinatorEpoch, err := marker.ControlType()
	if err != nil || kind == kafkaproto.ControlUnknown {
		return Aborted{}, false
	}
	txn := Aborted{Producer: p.ID, First: p.TxnStart, Last: marker.LastOffset(), LastStable: marker.NextOffset()}
	p.TxnStart, p.CoordinatorEpoch = -1, coordinatorEpoch
	delete(all.open, p.ID)
	for _, first := range all.open {
		txn.LastStable = min(txn.LastStable, first)
	}
	return txn, kind == kafkaproto.ControlAbort && txn.First >= 0
}

// All returns the producers by id, each once for every batch that is remembered, the oldest first.
func (all *Producers) All() (list []Producer) {
	for _, id := range slices.Sorted(maps.Keys(all.recent)) {
		list = append(list, all.recent[id]...)
	}
	return list
}
