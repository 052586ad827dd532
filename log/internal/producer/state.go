package producer

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// ProducerState is a log's state of one producer (DescribeProducers).
type ProducerState struct {
	ID               kafkaproto.ProducerID
	Epoch            kafkaproto.ProducerEpoch
	LastSequence     int32             // -1: none
	LastOffset       kafkaproto.Offset // of its last batch, -1: none
	OffsetDelta      int32             // of that batch: last offset minus first
	LastTimestamp    kafkaproto.Timestamp
	CoordinatorEpoch int32
	TxnStart         kafkaproto.Offset // first offset of the open transaction, -1: none
}

// AbortedTxn is an aborted transaction: read_committed skips the producer's records from First to Last, which is the marker.
type AbortedTxn struct {
	Producer    kafkaproto.ProducerID
	First, Last kafkaproto.Offset
	// LastStable is the last stable offset right after the marker. Transactions with a later marker began at or above
	// it. So a search for those that began below an offset can stop at the first transaction whose LastStable is not
	// below that offset.
	LastStable kafkaproto.Offset
}

// DescribeAll returns the assigned state of all known producers, sorted by id.
func (t *Table) DescribeAll() []ProducerState {
	var out []ProducerState
	for id, p := range t.all() {
		if p.assigned.Known() {
			out = append(out, p.assigned.describe(id))
		}
	}
	slices.SortFunc(out, func(a, b ProducerState) int { return int(a.ID - b.ID) })
	return out
}

// Describe returns the assigned state of one producer, and false if it is unknown.
func (t *Table) Describe(id kafkaproto.ProducerID) (ProducerState, bool) {
	p := t.Assigned(id)
	if p == nil || !p.Known() {
		return ProducerState{}, false
	}
	return p.describe(id), true
}

func (p *Entry) describe(id kafkaproto.ProducerID) ProducerState {
	s := ProducerState{
		ID: id, Epoch: kafkaproto.ProducerEpoch(p.epoch), LastSequence: -1, LastOffset: kafkaproto.NoOffset, LastTimestamp: kafkaproto.Timestamp(p.lastTime),
		CoordinatorEpoch: p.coordinatorEpoch, TxnStart: p.txnStart,
	}
	if p.n > 0 {
		last := &p.batches[p.n-1]
		s.LastSequence, s.LastOffset, s.OffsetDelta = last.lastSeq, last.Last, last.delta
	}
	return s
}

// data is the inverse of Entry.describe.
func (p *ProducerState) data() Entry {
	d := Entry{epoch: int16(p.Epoch), coordinatorEpoch: p.CoordinatorEpoch, lastTime: int64(p.LastTimestamp), txnStart: p.TxnStart}
	if p.LastSequence >= 0 {
		d.n = 1
		d.batches[0] = BatchMeta{lastSeq: p.LastSequence, delta: p.OffsetDelta, Last: p.LastOffset, Time: int64(p.LastTimestamp)}
	}
	return d
}

// Restore sets a producer's written state. The table is then only good for encoding.
func (t *Table) Restore(p *ProducerState) { t.get(p.ID).written = p.data() }

// Extend is like Restore, but retains the producer's earlier batches of the same epoch.
func (t *Table) Extend(p *ProducerState) {
	known, next := &t.get(p.ID).written, p.data()
	if known.epoch == next.epoch {
		all := slices.Concat(known.batches[:known.n], next.batches[:next.n])
		next.n = uint8(copy(next.batches[:], all[max(0, len(all)-RetainedBatches):]))
	}
	*known = next
}

// CloneWritten returns a copy of the producers' written state, which is only good for encoding.
func (t *Table) CloneWritten() *Table {
	clone := &Table{}
	for id, p := range t.all() {
		clone.get(id).written = p.written
	}
	return clone
}
