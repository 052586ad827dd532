package producer

import (
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// RetainedBatches is how many batches of each producer a log remembers to detect duplicates, as in Kafka.
const RetainedBatches = 5

// BatchMeta describes a retained batch (Kafka's BatchMetadata).
type BatchMeta struct {
	lastSeq int32
	delta   int32 // last offset minus first offset; the same for the sequence numbers
	Last    kafkaproto.Offset
	Time    int64
}

func (m *BatchMeta) firstSeq() int32          { return kafkaproto.AddSequence(m.lastSeq, -m.delta) }
func (m *BatchMeta) First() kafkaproto.Offset { return m.Last - kafkaproto.Offset(m.delta) }

// Entry is the state of a producer at one offset of the log (Kafka's ProducerStateEntry).
type Entry struct {
	epoch            int16
	n                uint8 // number of batches
	coordinatorEpoch int32
	lastTime         int64
	txnStart         kafkaproto.Offset // -1: no transaction is open
	batches          [RetainedBatches]BatchMeta
}

// NewEntry returns the state of an unknown producer.
func NewEntry() Entry {
	return Entry{epoch: -1, coordinatorEpoch: -1, lastTime: -1, txnStart: -1}
}

// NewOpenEntry returns a state without batches, whose transaction is open from an offset on. See Table.Correct.
func NewOpenEntry(first kafkaproto.Offset) *Entry { return &Entry{epoch: -1, txnStart: first} }

// Known reports whether the producer has an epoch.
func (p *Entry) Known() bool { return p.epoch >= 0 }

// OpenFrom returns the first offset of the open transaction, or -1.
func (p *Entry) OpenFrom() kafkaproto.Offset { return p.txnStart }

// LastOffset returns the last offset of the last retained batch, or -1.
func (p *Entry) LastOffset() kafkaproto.Offset {
	if p.n == 0 {
		return -1
	}
	return p.batches[p.n-1].Last
}

// hasState reports whether the producer has any state to store. After a truncation that may be only an open
// transaction, if the truncation removed its marker and the producer had already expired.
func (p *Entry) hasState() bool { return p.epoch >= 0 || p.txnStart >= 0 }

// Batch is the part of a batch's header that concerns its producer.
type Batch struct {
	Producer          kafkaproto.ProducerID
	Epoch             int16
	FirstSeq, lastSeq int32
	first, last       kafkaproto.Offset
	time              int64
	transactional     bool
	Control           bool
	marker            bool // control batch that ends a transaction
	Commit            bool
	coordinatorEpoch  int32
	Version           int16 // Append.TransactionVersion; 0 unless a leader appends
}

// BatchOf describes a batch that has the offsets from first to last.
func BatchOf(b kafkaproto.Batch, first, last kafkaproto.Offset) Batch {
	i := Batch{
		Producer: b.ProducerID(), Epoch: int16(b.ProducerEpoch()),
		FirstSeq: b.BaseSequence(), lastSeq: b.LastSequence(),
		first: first, last: last, time: int64(b.MaxTimestamp()),
		transactional: b.IsTransactional(), Control: b.IsControl(),
	}
	if i.Control {
		if t, coordinator, err := b.ControlType(); err == nil {
			i.marker = t == kafkaproto.ControlAbort || t == kafkaproto.ControlCommit
			i.Commit, i.coordinatorEpoch = t == kafkaproto.ControlCommit, coordinator
		}
	}
	return i
}

// Duplicate returns the retained batch that has the same producer epoch and sequence numbers as b.
func (p *Entry) Duplicate(b *Batch) (BatchMeta, bool) {
	if p.epoch != b.Epoch {
		return BatchMeta{}, false
	}
	for _, m := range p.batches[:p.n] {
		if m.firstSeq() == b.FirstSeq && m.lastSeq == b.lastSeq {
			return m, true
		}
	}
	return BatchMeta{}, false
}

// Check performs the validation of Kafka's ProducerAppendInfo: the producer epoch of all batches, the sequence numbers
// of clients' batches, and the coordinator epoch of markers. Replicated batches must not be checked, because the leader has
// accepted them.
func (p *Entry) Check(b *Batch, fromClient bool) error {
	if b.Control {
		return p.checkMarker(b)
	}
	if b.Epoch < p.epoch {
		return kafkaproto.ErrInvalidProducerEpoch.With("producer %d has epoch %d, the batch has %d", b.Producer, p.epoch, b.Epoch)
	}
	if fromClient && b.FirstSeq >= 0 {
		if err := p.checkSequence(b); err != nil {
			return err
		}
	}
	if p.txnStart >= 0 && !b.transactional {
		return kafkaproto.ErrInvalidTxnState.With("producer %d has an open transaction, but the batch is not transactional", b.Producer)
	}
	return nil
}

// checkSequence checks that a batch continues its producer's sequence. Each producer epoch starts at 0, and the
// sequence wraps to 0 after math.MaxInt32.
func (p *Entry) checkSequence(b *Batch) error {
	switch {
	case p.epoch < 0 && b.Version >= 2 && b.FirstSeq != 0:
		return kafkaproto.ErrOutOfOrderSequenceNumber.With("unknown producer %d begins with sequence %d", b.Producer, b.FirstSeq)
	case p.epoch < 0:
		// The producer is unknown, perhaps because its records were deleted. Before transaction version 2 it may start
		// with any sequence number.
		return nil
	case b.Epoch != p.epoch:
		if b.FirstSeq != 0 {
			return kafkaproto.ErrOutOfOrderSequenceNumber.With("producer %d begins epoch %d with sequence %d (its epoch was %d)",
				b.Producer, b.Epoch, b.FirstSeq, p.epoch)
		}
		return nil
	}
	last := int32(-1)
	if p.n > 0 {
		last = p.batches[p.n-1].lastSeq
	}
	if b.FirstSeq == last+1 && last != math.MaxInt32 || b.FirstSeq == 0 && last == math.MaxInt32 {
		return nil
	}
	return kafkaproto.ErrOutOfOrderSequenceNumber.With("producer %d, epoch %d: sequence %d does not follow %d",
		b.Producer, b.Epoch, b.FirstSeq, last)
}

// checkMarker rejects a marker that belongs to an earlier transaction or comes from a fenced coordinator. A lower
// producer epoch is always stale. An equal one is stale if all of the following hold:
//
//   - The transaction version is at least 2. A marker then has the epoch of its transaction plus one (KIP-890).
//   - A transaction is open. It has the marker's epoch, so it is the successor of the one that the marker ends. With no
//     open transaction, the marker is a harmless retry.
//   - The epoch is not math.MaxInt16, which cannot be bumped.
//
// For example, a transaction with epoch 5 is committed by a marker with epoch 6, and the producer opens the next one
// with epoch 6. A delayed retry of that marker must not commit it.
func (p *Entry) checkMarker(b *Batch) error {
	if !b.marker {
		return nil
	}
	if b.Epoch < p.epoch || b.Version >= 2 && b.Epoch == p.epoch && p.txnStart >= 0 && b.Epoch != math.MaxInt16 {
		return kafkaproto.ErrInvalidProducerEpoch.With("marker of producer %d has epoch %d, its epoch is %d", b.Producer, b.Epoch, p.epoch)
	}
	if p.coordinatorEpoch > b.coordinatorEpoch {
		return kafkaproto.ErrTransactionCoordinatorFenced.With("marker of producer %d has coordinator epoch %d, last was %d",
			b.Producer, b.coordinatorEpoch, p.coordinatorEpoch)
	}
	return nil
}

// Update adds a batch to the state. If the batch is a marker that ends a transaction, it returns the transaction's
// first offset, otherwise -1.
func (p *Entry) Update(b *Batch) (closed kafkaproto.Offset) {
	if b.Epoch != p.epoch {
		p.epoch, p.n = b.Epoch, 0
	}
	p.lastTime = b.time
	if b.Control {
		if !b.marker {
			return -1
		}
		closed = p.txnStart
		p.txnStart, p.coordinatorEpoch = -1, b.coordinatorEpoch
		return closed
	}
	if p.n == RetainedBatches {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = BatchMeta{lastSeq: b.lastSeq, delta: int32(b.last - b.first), Last: b.last, Time: b.time}
	p.n++
	if b.transactional && p.txnStart < 0 {
		p.txnStart = b.first
	}
	return -1
}
