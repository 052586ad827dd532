package copying

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// loadTimeout limits the repetitions of FetchPartition.
const loadTimeout = 5 * time.Second

// Undelayed returns the tagged fields that make the source ignore delivery.delay.ms.
func Undelayed() (tags kmsg.Tags) {
	tags.Set(kafkaproto.TagUndelayed, nil)
	return tags
}

// FetchPartition sends a Fetch request, and repeats it while the broker throttles it or loads tiered records. The caller checks the partition's error code.
func (n Node) FetchPartition(ctx context.Context, leader kmsg.Requestor, id kafkaproto.TopicPartition, from int64, maxBytes int32, committed bool) (got *kmsg.FetchResponseTopicPartition, err error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = int32(id.Partition)
	p.FetchOffset = from
	p.PartitionMaxBytes = maxBytes
	req := kmsg.NewPtrFetchRequest()
	if committed {
		req.IsolationLevel = 1
	}
	req.SessionEpoch = -1
	req.UnknownTags = Undelayed()
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: id.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	err = n.Retry(ctx, loadTimeout, func() error {
		resp, err := req.RequestWith(ctx, leader)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errors.New("the fetch response lacks the partition")
		}
		got = &resp.Topics[0].Partitions[0]
		if got.ErrorCode == 0 && len(got.RecordBatches) == 0 && from < got.LastStableOffset {
			return ErrLoading
		}
		return nil
	})
	return got, err
}

// BatchesOf yields the complete batches of a read_committed response, and whether each has committed records.
func BatchesOf(p *kmsg.FetchResponseTopicPartition) iter.Seq2[kafkaproto.Batch, bool] {
	return func(yield func(kafkaproto.Batch, bool) bool) {
		pending := slices.SortedFunc(slices.Values(p.AbortedTransactions), func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
			return cmp.Compare(a.FirstOffset, b.FirstOffset)
		})
		aborted := map[kafkaproto.ProducerID]bool{}
		for b, rest, err := kafkaproto.NextBatch(p.RecordBatches); err == nil; b, rest, err = kafkaproto.NextBatch(rest) {
			for len(pending) > 0 && pending[0].FirstOffset < int64(b.NextOffset()) {
				aborted[kafkaproto.ProducerID(pending[0].ProducerID)] = true
				pending = pending[1:]
			}
			if b.IsControl() {
				delete(aborted, b.ProducerID())
			}
			isAborted := b.IsTransactional() && aborted[b.ProducerID()]
			if !yield(b, !b.IsControl() && !isAborted) {
				return
			}
		}
	}
}

// CommittedBatches returns the wanted batches with committed records in a read_committed response, and the offset after
// its last complete batch.
func CommittedBatches(p *kmsg.FetchResponseTopicPartition, wanted func(kafkaproto.Batch) bool) (batches []byte, next int64) {
	for b, committed := range BatchesOf(p) {
		next = int64(b.NextOffset())
		if committed && b.NumRecords() > 0 && wanted(b) {
			batches = append(batches, b...)
		}
	}
	return batches, next
}
