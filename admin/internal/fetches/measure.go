package fetches

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// Sizes of a decoded record and header, without their bytes. A header is converted once more for the HTTP response.
const (
	recordBytes = 192
	headerBytes = 160
)

var scratch = sync.Pool{New: func() any { return new([]byte) }}

// measure returns the memory that decoding a response allocates. It removes the batches beyond limit, which the consumer then fetches
// again, and replaces a partition's first batch with an error if that is too large or unreadable.
func (r *Reader) measure(ctx context.Context, resp *kmsg.FetchResponse, limit int) (total int, shortened bool, err error) {
	var partitions []*kmsg.FetchResponseTopicPartition
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			partitions = append(partitions, &t.Partitions[i])
		}
	}
	// In a fixed order, a busy partition would starve the later ones.
	rand.Shuffle(len(partitions), func(i, j int) { partitions[i], partitions[j] = partitions[j], partitions[i] })
	for _, p := range partitions {
		rest := p.RecordBatches
		aborted := delivery.AbortedIn(p)
		for len(rest) > 0 && total < limit {
			batch, after, err := kafkaproto.NextBatch(rest)
			if err != nil { // the consumer ignores a partial batch, and reports a corrupt one
				rest = nil
				break
			}
			if aborted.Next(batch) { // the consumer does not decode it
				rest = after
				continue
			}
			cost, err := r.batchCost(ctx, batch)
			if errors.Is(err, kafkaproto.ErrMessageTooLarge) || errors.Is(err, kafkaproto.ErrInvalidRecord) {
				if len(rest) == len(p.RecordBatches) {
					p.ErrorCode = kafkaproto.Code(err)
				}
				break
			}
			if err != nil {
				return 0, false, err
			}
			total += cost
			rest = after
		}
		p.RecordBatches = p.RecordBatches[:len(p.RecordBatches)-len(rest)]
		shortened = shortened || len(rest) > 0
	}
	return total, shortened, nil
}

func (r *Reader) batchCost(ctx context.Context, batch kafkaproto.Batch) (int, error) {
	if batch.Codec() == kafkaproto.CodecNone {
		return recordsCost(batch.RecordBytes()), nil
	}
	if !r.budget.decompressors.Acquire(ctx, r.who, 1) {
		return 0, context.Cause(ctx)
	}
	defer r.budget.decompressors.Release(r.who, 1)
	buffer := scratch.Get().(*[]byte)
	defer scratch.Put(buffer)
	records, err := kafkaproto.Decompress(batch.Codec(), (*buffer)[:0], batch.RecordBytes(), maxBatchBytes)
	if cap(records) <= fullBytes {
		*buffer = records
	}
	if err != nil && batch.CheckCRC() != nil {
		return 0, nil // the consumer reports the corruption
	}
	cost := len(records) + recordsCost(records)
	switch {
	case err == nil && cost <= maxBatchBytes:
		return cost, nil
	case batch.Unreadable():
		return 0, kafkaproto.ErrInvalidRecord
	}
	return 0, kafkaproto.ErrMessageTooLarge
}

// recordsCost counts records and headers without decoding them.
func recordsCost(records []byte) (cost int) {
	for all := (kbin.Reader{Src: records}); len(all.Src) > 0; {
		record := kbin.Reader{Src: all.VarintBytes()}
		record.Int8()        // attributes
		record.Varlong()     // timestamp
		record.Varint()      // offset
		record.VarintBytes() // key
		record.VarintBytes() // value
		cost += recordBytes + headerBytes*max(int(record.Varint()), 0)
	}
	return cost
}
