package coordinator

import (
	"sync"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// batchBytes is the approximate maximum size of a batch before compression. The records of one step always stay in one
// batch, so that they are written atomically, unless the step allows them to be split (Result.Loose).
const batchBytes = 512 << 10

// maxPooledBytes is the capacity of the largest buffer that is returned to the pool.
const maxPooledBytes = 1 << 20

// batches accumulates the records of several steps, so that they can be appended to the log together.
type batches struct {
	codec    kafkaproto.Codec
	builder  *kafkaproto.Builder // builds the current batch
	producer machine.Producer    // the producer of the current batch
	data     []byte              // the finished batches, encoded
	records  int
	steps    int
	awaited  bool // at least one step did not set Result.Unawaited
}

var buffers sync.Pool // holds *[]byte

func (b *batches) empty() bool { return b.records == 0 }

// bytes returns the approximate total size of the batches.
func (b *batches) bytes() int {
	if b.builder == nil {
		return len(b.data)
	}
	return len(b.data) + b.builder.Len()
}

// add adds the records of one step. The records of a transactional step get a batch of their own.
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

// firstChunk returns the shortest prefix of records that fills a batch, or all of them if they do not fill one.
func firstChunk(records []machine.Record) []machine.Record {
	size := 0
	for i := range records {
		if size += len(records[i].Key) + len(records[i].Value); size >= batchBytes {
			return records[:i+1]
		}
	}
	return records
}

// beginBatch sets the producer of the current batch. The log does not check a coordinator's sequence numbers, so a
// transactional batch always has sequence 0, as in Kafka.
func (b *batches) beginBatch(p machine.Producer) {
	b.producer = p
	builder := b.builder
	builder.Codec, builder.ProducerID, builder.ProducerEpoch = b.codec, kafkaproto.NoProducerID, kafkaproto.NoProducerEpoch
	builder.BaseSequence, builder.Transactional = -1, false
	if p.ID >= 0 {
		builder.ProducerID, builder.ProducerEpoch = kafkaproto.ProducerID(p.ID), kafkaproto.ProducerEpoch(p.Epoch)
		builder.BaseSequence, builder.Transactional = 0, true
	}
}

// endBatch encodes the current batch and appends it to b.data.
func (b *batches) endBatch() error {
	if b.data == nil {
		b.data = newBuffer()
	}
	var err error
	b.data, err = b.builder.AppendBatch(b.data)
	b.builder.Reset()
	return err
}

// take returns the encoded batches with their numbers of records and steps, and empties b. The caller owns data.
func (b *batches) take() (data []byte, records, steps int, err error) {
	if b.builder != nil && b.builder.Count() > 0 {
		err = b.endBatch()
	}
	data, records, steps = b.data, b.records, b.steps
	b.data, b.records, b.steps, b.awaited = nil, 0, 0, false
	if b.builder != nil && b.builder.Len() == 0 && records > 1000 {
		b.builder = nil // free its unusually large buffer
	}
	return data, records, steps, err
}

// reset discards the accumulated records.
func (b *batches) reset() { *b = batches{codec: b.codec} }

func newBuffer() []byte {
	if b, ok := buffers.Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, 512)
}

func freeBuffer(b []byte) {
	if cap(b) <= maxPooledBytes {
		buffers.Put(&b)
	}
}
