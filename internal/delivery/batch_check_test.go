package delivery

import (
	"encoding/binary"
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
		if got := read(3); len(got.records) != 0 || got.end != 3 || got.err == nil || !strings.Contains(got.err.Error(), "offsets 3 to 5") {
			t.Errorf("at %s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
		if got := read(6); len(got.records) != 3 || got.end != 9 || got.err != nil {
			t.Errorf("after %s: %d records up to %d, %v", name, len(got.records), got.end, got.err)
		}
	}
}

func TestOverflowedTimestampsAreRestoredBeforeAnUnreadableBatch(t *testing.T) {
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
