package rpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
)

const (
	maxBatchesInFlight = 8 // of a stream, without an acknowledgement
	// fullBatchBytes ends a batch that is read. gRPC's clients reject messages above 4 MiB by default.
	fullBatchBytes = 1 << 20
)

// ReadBatches implements v1.RecordServiceHandler.
func (s recordService) ReadBatches(ctx context.Context, req *v1.ReadRequest, stream v1.RecordServiceReadBatchesServerStream) error {
	return s.read(ctx, req, &batchSender{stream: stream, batch: v1.Batch{Topic: req.Topic, Partition: new(int32)}, buffer: make([]v1.BatchRecord, maxRecords)})
}

// batchSender gathers the records of one partition in a message. Send has encoded the message when it returns, so its memory serves the next one.
type batchSender struct {
	stream v1.RecordServiceReadBatchesServerStream
	batch  v1.Batch
	buffer []v1.BatchRecord // backing storage of batch.Records
	bytes  int
}

func (s *batchSender) record(r *kgo.Record) error {
	size := recordSize(r)
	if r.Partition != *s.batch.Partition || len(s.batch.Records) == maxRecords || s.bytes+size > fullBatchBytes {
		if err := s.sendBuffered(); err != nil {
			return err
		}
		*s.batch.Partition = r.Partition
	}
	m := &s.buffer[len(s.batch.Records)]
	m.Offset, m.Timestamp, m.Key, m.Value, m.Headers = r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, headerMessages(r.Headers)
	s.batch.Records = append(s.batch.Records, m)
	s.bytes += size
	return nil
}

func (s *batchSender) sendBuffered() error {
	if len(s.batch.Records) == 0 {
		return nil
	}
	err := s.stream.Send(&v1.ReadBatchesResponse{Batch: &s.batch})
	clear(s.buffer[:len(s.batch.Records)]) // each value would keep its whole fetch response in memory
	s.batch.Records, s.bytes = s.batch.Records[:0], 0
	return err
}

func (s *batchSender) progress(p *v1.ReadProgress) error {
	return s.stream.Send(&v1.ReadBatchesResponse{Progress: p})
}

// ProduceBatches implements v1.RecordServiceHandler.
func (recordService) ProduceBatches(ctx context.Context, stream v1.RecordServiceProduceBatchesServerStream) error {
	w := &batchWriter{stream: newProduceStream(ctx, maxBatchesInFlight, stream.Receive, stream.Send)}
	return w.stream.run(w.next, w.onResult, w.failUnsent)
}

// batchWriter splits batches into records, and combines their results into one acknowledgement per batch.
type batchWriter struct {
	stream           *produceStream[v1.Batch, v1.BatchAcknowledgement]
	unsent           []kgo.Record // of the newest batch
	batches, records int64        // received so far
	results          int64        // records that have one

	mu   sync.Mutex
	open []*openBatch // in the order of the stream
}

// openBatch is a batch in which some records have no result yet.
type openBatch struct {
	first   int64 // the number of its first record in the stream
	waiting int
	ack     v1.BatchAcknowledgement
}

func (w *batchWriter) next() (*kgo.Record, error) {
	if len(w.unsent) == 0 {
		m, err := w.stream.next()
		if err == nil {
			w.unsent, err = batchToWrite(m)
		}
		if err != nil {
			return nil, err
		}
		n := len(w.unsent)
		b := &openBatch{first: w.records, waiting: n, ack: v1.BatchAcknowledgement{Number: w.batches, Partitions: make([]int32, n), Offsets: make([]int64, n)}}
		w.batches, w.records = w.batches+1, w.records+int64(n)
		w.mu.Lock()
		w.open = append(w.open, b)
		w.mu.Unlock()
	}
	r := &w.unsent[0]
	w.unsent = w.unsent[1:]
	return r, nil
}

func (w *batchWriter) onResult(number int64, r *kgo.Record, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.results++
	i := slices.IndexFunc(w.open, func(b *openBatch) bool { return number < b.first+int64(len(b.ack.Offsets)) })
	b := w.open[i]
	number -= b.first
	b.ack.Partitions[number], b.ack.Offsets[number] = r.Partition, r.Offset
	if err != nil {
		b.ack.Failed = append(b.ack.Failed, acknowledgement(number, r, err))
	}
	if b.waiting--; b.waiting == 0 {
		w.open = slices.Delete(w.open, i, i+1)
		w.stream.ready <- &b.ack
	}
}

// failUnsent completes a batch that the end of the stream has interrupted, because its other records are stored.
func (w *batchWriter) failUnsent() {
	w.mu.Lock()
	next, end := w.results, w.results
	if len(w.open) > 0 && w.open[0].first < next {
		end = w.open[0].first + int64(len(w.open[0].ack.Offsets))
	}
	w.mu.Unlock()
	for ; next < end; next++ {
		w.onResult(next, &kgo.Record{Partition: -1, Offset: -1}, delivery.NotSent("the stream ended before the record was sent"))
	}
}

// batchToWrite returns the records that a message describes.
func batchToWrite(m *v1.Batch) ([]kgo.Record, error) {
	if len(m.Records) == 0 || len(m.Records) > maxRecords {
		return nil, invalid("records: expected between 1 and %d per batch, got %d", maxRecords, len(m.Records))
	}
	if err := checkKnownFields(m.ProtoReflect()); err != nil {
		return nil, err
	}
	place, err := recordToWrite(&v1.Record{Partition: m.Partition}, m.Topic)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	records := make([]kgo.Record, len(m.Records))
	for i, from := range m.Records {
		r := &records[i]
		r.Topic, r.Partition, r.Timestamp = place.Topic, place.Partition, now
		r.Key, r.Value, r.Headers = from.GetKey(), from.GetValue(), headersToWrite(from.GetHeaders())
		if at := from.GetTimestamp(); at != 0 {
			r.Timestamp = time.UnixMilli(at)
		}
		if err := checkRecord(r, from, from.GetHeaders()); err != nil {
			return nil, err
		}
	}
	return records, nil
}
