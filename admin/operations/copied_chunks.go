package operations

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
)

const (
	copiedBatchBytes  = 1_000_000 // small enough for any consumer; a larger record gets a batch of its own
	copiedChunkBytes  = 16 << 20
	copiedRecordBytes = 256 // the memory of a record besides its contents
	copyTimeout       = 5 * time.Minute
)

// chunkWriter produces one chunk of records while it collects the next. After a failure, each partition has a prefix of its records.
type chunkWriter struct {
	producer       *delivery.Producer
	records, bytes atomic.Int64 // acknowledged

	mu       sync.Mutex
	chunk    []*kgo.Record
	size     int
	inFlight chan error // receives the result of the previous chunk; nil if there is none
	failed   error
}

func newChunkWriter(client *kgo.Client) *chunkWriter {
	return &chunkWriter{producer: delivery.NewProducer(client, delivery.ProducerOptions{Timeout: copyTimeout, BatchBytes: copiedBatchBytes, NoGaps: true})}
}

// write returns the error of an earlier record, if there is one.
func (w *chunkWriter) write(ctx context.Context, r *kgo.Record) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.chunk = append(w.chunk, r)
	w.size += copiedRecordBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		w.size += recordOverhead + len(h.Key) + len(h.Value)
	}
	if w.size >= copiedChunkBytes {
		w.send(ctx)
	}
	return w.failed
}

// flush returns when all records have a result.
func (w *chunkWriter) flush(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.send(ctx)
	w.wait(ctx)
	return w.failed
}

func (w *chunkWriter) close() { w.producer.Close("the copy was interrupted") }

func (w *chunkWriter) send(ctx context.Context) {
	w.wait(ctx)
	chunk := w.chunk
	w.chunk = nil
	w.size = 0
	if w.failed == nil {
		result := make(chan error, 1)
		w.inFlight = result
		go func() { result <- w.produce(chunk) }()
	}
}

func (w *chunkWriter) wait(ctx context.Context) {
	var err error
	if w.inFlight != nil {
		defer context.AfterFunc(ctx, w.close)()
		err = <-w.inFlight
		w.inFlight = nil
	}
	w.failed = cmp.Or(w.failed, ctx.Err(), err)
}

func (w *chunkWriter) produce(chunk []*kgo.Record) (first error) {
	w.producer.Produce(context.Background(), chunk, func(_ int64, r *kgo.Record, err error) {
		if err == nil {
			w.records.Add(1)
			w.bytes.Add(int64(len(r.Key) + len(r.Value)))
		} else if first == nil {
			first = fmt.Errorf("partition %d: %w", r.Partition, err)
		}
	})
	return first
}
