package link

// How `link back` selects the records of a batch.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxCopyBytes limits a batch before compression. A larger record gets a batch of its own.
	maxCopyBytes = 900 << 10
	// maxCopyReads limits the reads for one batch, which may find only aborted records.
	maxCopyReads = 8
	// recordGrowth bounds the bytes by which a record's offset and timestamp grow in another batch.
	recordGrowth = 16
)

// copiedRecords are the records to copy from a mark up to the offset next.
type copiedRecords struct {
	list  []kafkaproto.Record
	next  int64
	codec kafkaproto.Codec
}

var errBatchFull = errors.New("the batch is full")

// scanLocal reads once from an offset. It passes each committed record to visit, and returns the offset of the next read.
func (b *backRun) scanLocal(ctx context.Context, p *backPartition, from int64, visit func(kafkaproto.Batch, kafkaproto.Record) error) (next int64, _ error) {
	at := offset{topicPartition: p.topicPartition, Offset: from, Metadata: p.owner.ID.String()}
	read, err := callNode[localBatches](ctx, b.source, p.owner.Partitions[p.Partition].Leader, opBackRead, request{Ends: []offset{at}})
	if err != nil {
		return 0, err
	}
	for batch, rest, err := kafkaproto.NextBatch(read.Batches); err == nil; batch, rest, err = kafkaproto.NextBatch(rest) {
		if err := batch.CheckCRC(); err != nil {
			return 0, err
		}
		err := kafkaproto.Records(batch, func(r kafkaproto.Record) error {
			if int64(r.Offset) < from {
				return nil
			}
			return visit(batch, r)
		})
		if err != nil && !errors.Is(err, errBatchFull) {
			err = stoppedError{fmt.Errorf("the batch at offset %d is unreadable: %w", batch.BaseOffset(), err)}
		}
		if err != nil {
			return 0, err
		}
	}
	return read.Next, nil
}

// lacks reports whether the source needs a committed batch that follows the mark.
func (p *backPartition) lacks(batch kafkaproto.Batch) bool {
	return boundary{p.shared.End, p.mark.Carried}.precedes(batch)
}

// readRecords returns the next batch of a partition, which ends at the next cut or before.
func (b *backRun) readRecords(ctx context.Context, p *backPartition) (*copiedRecords, error) {
	end := p.here.End
	if i, _ := slices.BinarySearch(p.cuts, p.mark.Next+1); i < len(p.cuts) {
		end = min(end, p.cuts[i])
	}
	// A codec may expand the records a little.
	space := min(maxCopyBytes, limit(p.owner.configs.text("max.message.bytes"))/8*7-kafkaproto.BatchHeaderLen)
	out := &copiedRecords{next: p.mark.Next}
	for reads := 0; out.next < end && reads < maxCopyReads; reads++ {
		next, err := b.scanLocal(ctx, p, out.next, func(batch kafkaproto.Batch, r kafkaproto.Record) error {
			if int64(r.Offset) >= end || !p.lacks(batch) {
				return nil
			}
			space -= int64(r.Size + recordGrowth)
			if space < 0 && len(out.list) > 0 {
				out.next = int64(r.Offset)
				return errBatchFull
			}
			out.codec = cmp.Or(out.codec, batch.Codec())
			out.list = append(out.list, cloneRecord(r))
			return nil
		})
		if errors.Is(err, errBatchFull) {
			break
		}
		if err != nil {
			return nil, err
		}
		out.next = min(next, end)
	}
	return out, nil
}

func cloneRecord(r kafkaproto.Record) kafkaproto.Record {
	r.Key = bytes.Clone(r.Key)
	r.Value = bytes.Clone(r.Value)
	r.Headers = slices.Clone(r.Headers)
	for i, h := range r.Headers {
		r.Headers[i] = kafkaproto.Header{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
	}
	return r
}

// dropSuperseded does for the first part of a carried transaction what compaction would do. The source may have a later
// record with the same key from before the switch, and the copy would replace it with the older value.
func (b *backRun) dropSuperseded(ctx context.Context, p *backPartition, records *copiedRecords) (err error) {
	if len(records.list) == 0 || int64(records.list[0].Offset) >= p.shared.End {
		return nil
	}
	latest := map[string]kafkaproto.Offset{}
	for _, r := range records.list {
		latest[string(r.Key)] = -1
	}
	for from := int64(records.list[0].Offset); from < p.shared.End && err == nil; {
		from, err = b.scanLocal(ctx, p, from, func(batch kafkaproto.Batch, r kafkaproto.Record) error {
			if _, copied := latest[string(r.Key)]; copied && !p.lacks(batch) {
				latest[string(r.Key)] = r.Offset
			}
			return nil
		})
	}
	records.list = slices.DeleteFunc(records.list, func(r kafkaproto.Record) bool { return r.Offset < latest[string(r.Key)] })
	return err
}
