package delivery

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/badbatch"
)

func TestConsumerStopsAtAnUnreadableBatchWithAnError(t *testing.T) {
	f := fetcher{decompressor: kgo.DefaultDecompressor()}
	for name, bad := range badbatch.Unreadable(5) {
		batches := [][]byte{badbatch.Good(5), bad, badbatch.Good(5)}
		for i, b := range batches {
			binary.BigEndian.PutUint64(b, uint64(i*badbatch.Offsets))
		}
		resp := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: slices.Concat(batches...)}}}}}
		read := func(offset int64) fetchTarget {
			targets := []fetchTarget{{chunk: chunk{partition: &partition{}}, offset: offset}}
			f.decode(resp, targets)
			return targets[0]
		}
		if got := read(0); len(got.records) != 3 || got.end != 3 || got.err != nil {
			t.Errorf("before %s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
		if got := read(3); len(got.records) != 0 || got.end != 3 || got.err == nil || !strings.Contains(got.err.Error(), "offsets 3 to 5") ||
			strings.Contains(got.err.Error(), "SetOffsets") {
			t.Errorf("at %s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
		if got := read(6); len(got.records) != 3 || got.end != 9 || got.err != nil {
			t.Errorf("after %s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
	}
}

func TestLargeTimestampsAreKeptBeforeAnUnreadableBatch(t *testing.T) {
	const micros = 1_700_000_000_000_000
	f := fetcher{decompressor: kgo.DefaultDecompressor()}
	for name, bad := range badbatch.Unreadable(5) {
		binary.BigEndian.PutUint64(bad, badbatch.Offsets)
		part := kmsg.FetchResponseTopicPartition{RecordBatches: slices.Concat(badbatch.Good(micros), bad)}
		targets := []fetchTarget{{chunk: chunk{partition: &partition{}}}}
		f.decode(&kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{part}}}}, targets)
		if got := targets[0]; got.err != nil || len(got.records) != 3 || got.records[2].Timestamp.UnixMilli() != micros {
			t.Errorf("before %s: %d records, %v", name, len(got.records), got.err)
		}
	}
}

func TestUnreadableBatchOfAnAbortedTransactionIsSkipped(t *testing.T) {
	f := fetcher{decompressor: kgo.DefaultDecompressor()}
	f.decoding.IsolationLevel = kgo.ReadCommitted()
	inTransaction := func(b []byte, offset uint64, attributes byte) []byte {
		binary.BigEndian.PutUint64(b, offset)
		binary.BigEndian.PutUint64(b[43:], 7) // the producer id
		b[22] |= transactionalBit | attributes
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[batchCRCEnd:], castagnoli))
		return b
	}
	abort := &kgo.Record{Key: make([]byte, 4), Value: make([]byte, 6)}
	marker := encodeBatch([]*entry{{record: abort, size: contentBytes(abort)}}, noProducerID, -1, nil)
	for name, bad := range badbatch.Unreadable(5) {
		part := kmsg.FetchResponseTopicPartition{
			AbortedTransactions: []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7, FirstOffset: 10}, {ProducerID: 7, FirstOffset: 3}},
			RecordBatches: slices.Concat(badbatch.Good(5), inTransaction(bad, 3, 0), inTransaction(marker, 6, controlBit),
				inTransaction(badbatch.Good(5), 7, 0), inTransaction(badbatch.Good(5), 10, 0)),
		}
		targets := []fetchTarget{{chunk: chunk{partition: &partition{}}}}
		f.decode(&kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{part}}}}, targets)
		if got := targets[0]; got.err != nil || len(got.records) != 6 || got.records[3].Offset != 7 || got.end != 13 {
			t.Errorf("%s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
	}
}
