package fetches

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestUnreadableBatchIsAnErrorUnlessItWasAborted(t *testing.T) {
	batch := kafkaproto.Batch(badbatch.Unreadable(5)["garbage"])
	batch[22] |= 0x10 // transactional
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	r := NewReader(WithBudget(t.Context()), security.Anonymous)
	defer r.Close()
	for _, aborted := range [][]kmsg.FetchResponseTopicPartitionAbortedTransaction{nil, {{ProducerID: int64(batch.ProducerID())}}} {
		parts := []kmsg.FetchResponseTopicPartition{{RecordBatches: batch, AbortedTransactions: aborted}}
		_, _, err := r.measure(t.Context(), &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: parts}}}, 1<<20)
		if err != nil || (parts[0].ErrorCode == 0) != (aborted != nil) {
			t.Errorf("aborted %v: error code %d, %v", aborted, parts[0].ErrorCode, err)
		}
	}
}
