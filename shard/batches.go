package shard

import (
	"sync"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// batchBytes is about how large a batch becomes, before compression. The records of one step stay in one batch, so that they are
// written all or none, unless the step allows to write them in parts (Result.Loose).
const batchBytes = 512 << 10

// keptBytes is the size up to which buffers are used again.
const keptBytes = 1 << 20

// batches are the records of steps that are to be appended together.
type batches struct {
	codec    kafkaproto.Codec
	builder  *kafkaproto.Builder // of the last batch
	producer machine.Producer    // of the last batch
	data     []byte              // the batches before the last
	records  int
	steps    int
	awaited  bool // not all steps have set Result.Unawaited
}

var buffers sync.Pool // of *[]byte

func (b *batches) empty() bool { return b.records == 0 }

// bytes is about how large all batches are.
func (b *batches) bytes() int {
	if b.builder == nil {
		return len(b.data)
	}
	return len(b.data) + b.builder.Len()
}

// add takes the records of one step. Those of a transaction make a batch of their own.
func (b *batches) add(records []machine.Record, p machine.Producer, now kafkaproto.Timestamp) error {
	b.steps++
	if b.builder != nil && b.builder.Count() > 0 && (p != b.producer || p.ID >= 0 || b.builder.Len() >= batchBytes) {
		if err := b.endBatch(); err != nil {
			return err
		}
	}
	if b.builder == nil {
		b.builder = kafkaproto.NewBuilder()
	}
	b.beginBatch(p)
	for _, r := range records {
		b.builder.Append(kafkaproto.Record{Timestamp: now, Key: r.Key, Value: r.Value})
	}
	b.records += len(records)
	return nil
}

// firstPart is as many of the records as fit into a batch.
func firstPart(records []machine.Record) []machine.Record {
	size := 0
	for i := range records {
		if size += len(records[i].Key) + len(records[i].Value); size >= batchBytes {
			return records[:i+1]
		}
	}
	return records
}

// beginBatch sets whose the batch is. The log does not check a coordinator's sequence numbers; 0 is what Kafka writes.
func (b *batches) beginBatch(p machine.Producer) {
	b.producer = p
	to := b.builder
	to.Codec, to.ProducerID, to.ProducerEpoch = b.codec, kafkaproto.NoProducerID, kafkaproto.NoProducerEpoch
	to.BaseSequence, to.Transactional = -1, false
	if p.ID >= 0 {
		to.ProducerID, to.ProducerEpoch = kafkaproto.ProducerID(p.ID), kafkaproto.ProducerEpoch(p.Epoch)
		to.BaseSequence, to.Transactional = 0, true
	}
}

// endBatch encodes the last batch.
func (b *batches) endBatch() error {
	if b.data == nil {
		b.data = newBuffer()
	}
	var err error
	b.data, err = b.builder.AppendBatch(b.data)
	b.builder.Reset()
	return err
}

// take gives all batches away, with how many records and steps they are.
func (b *batches) take() (data []byte, records, steps int, err error) {
	if b.builder != nil && b.builder.Count() > 0 {
		err = b.endBatch()
	}
	data, records, steps = b.data, b.records, b.steps
	b.data, b.records, b.steps, b.awaited = nil, 0, 0, false
	if b.builder != nil && b.builder.Len() == 0 && records > 1000 {
		b.builder = nil // its memory is larger than what is usual
	}
	return data, records, steps, err
}

// forget drops what was gathered.
func (b *batches) forget() { *b = batches{codec: b.codec} }

func newBuffer() []byte {
	if b, ok := buffers.Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, 512)
}

func freeBuffer(b []byte) {
	if cap(b) <= keptBytes {
		buffers.Put(&b)
	}
}
