package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// sourceTail is the part of a source's partition that may have late writes.
type sourceTail struct {
	topicPartition
	topic    *kmsg.MetadataResponseTopic
	leader   int32
	boundary boundary
	copier   *int64 // see switchRecord.Producer
	own      ownRanges
	start    int64 // the source's log start offset
	end      int64 // the source's high watermark

	// readTail sets these.
	next    int64 // all late writes below it were visited
	expired int64 // the number of offsets that the source had already deleted
	blocked bool  // an open transaction at next hides records that may be late writes
}

func (t *sourceTail) isLate(b kafkaproto.Batch) bool {
	return t.boundary.precedes(b) && (t.copier == nil || *t.copier != int64(b.ProducerID()))
}

// maxConcurrentTails limits the partitions that are read at once. Each may hold lostBytes.
const maxConcurrentTails = 32

// readTail passes the late writes of a partition to visit, some batches at a time. It stops without an error before
// t.end if a transaction is open there.
func (s *source) readTail(ctx context.Context, t *sourceTail, visit func(batches []byte) error) error {
	t.next = max(t.boundary.first(), t.start)
	t.expired = t.own.others(t.boundary.first(), t.next)
	for t.next = t.own.pass(t.next); t.next < t.end; t.next = t.own.pass(t.next) {
		p, err := s.fetchTail(ctx, t, t.next, true)
		if err != nil {
			return err
		}
		if t.next >= p.LastStableOffset {
			t.blocked, err = s.hasMoreThanAborts(ctx, t, max(t.next, t.boundary.End))
			return err
		}
		late, next := committedBatches(p, t.isLate)
		if next <= t.next {
			return fmt.Errorf("offset %d of the source is corrupt, or has a message format older than Kafka 0.11", t.next)
		}
		if len(late) > 0 {
			if err := visit(late); err != nil {
				return err
			}
		}
		t.next = next
	}
	return nil
}

// hasMoreThanAborts reports whether the log has anything but abort markers from an offset on. The source writes those
// one by one, as the transactions that were open at the switchover time out.
func (s *source) hasMoreThanAborts(ctx context.Context, t *sourceTail, from int64) (bool, error) {
	p, err := s.fetchTail(ctx, t, from, false)
	if err != nil {
		return false, err
	}
	for b, rest, err := kafkaproto.NextBatch(p.RecordBatches); err == nil && b.IsControl(); b, rest, err = kafkaproto.NextBatch(rest) {
		if marker, _, err := b.ControlType(); err != nil || marker != kafkaproto.ControlAbort {
			break
		}
		from = int64(b.NextOffset())
	}
	return from < t.end, nil
}

// fetchTail sends a Fetch request, and repeats it while the source throttles it or loads tiered records.
func (s *source) fetchTail(ctx context.Context, t *sourceTail, from int64, committed bool) (got *kmsg.FetchResponseTopicPartition, err error) {
	got, err = s.fetchPartition(ctx, s.client.Broker(int(t.leader)), partitionOf(t.topic.TopicID, t.Partition), from, lostBytes, committed)
	if err != nil {
		return nil, err
	}
	return got, s.sourceError(got.ErrorCode, "Read", "--topic "+s.sourceName(t.Topic))
}

// fetchPartition is fetchTail for any broker. The caller checks the partition's error code.
func (s *Service) fetchPartition(ctx context.Context, leader kmsg.Requestor, id kafkaproto.TopicPartition, from int64, maxBytes int32, committed bool) (got *kmsg.FetchResponseTopicPartition, err error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = int32(id.Partition)
	p.FetchOffset = from
	p.PartitionMaxBytes = maxBytes
	req := kmsg.NewPtrFetchRequest()
	if committed {
		req.IsolationLevel = 1
	}
	req.SessionEpoch = -1
	req.UnknownTags = undelayed()
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: id.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	err = s.retry(ctx, settleTimeout, func() error {
		resp, err := req.RequestWith(ctx, leader)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errors.New("the fetch response lacks the partition")
		}
		got = &resp.Topics[0].Partitions[0]
		if got.ErrorCode == 0 && len(got.RecordBatches) == 0 && from < got.LastStableOffset {
			return errLoading
		}
		return nil
	})
	return got, err
}

// batchesOf yields the complete batches of a read_committed response, and whether each has committed records.
func batchesOf(p *kmsg.FetchResponseTopicPartition) iter.Seq2[kafkaproto.Batch, bool] {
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

// committedBatches returns the wanted batches with committed records in a read_committed response, and the offset after
// its last complete batch.
func committedBatches(p *kmsg.FetchResponseTopicPartition, wanted func(kafkaproto.Batch) bool) (batches []byte, next int64) {
	for b, committed := range batchesOf(p) {
		next = int64(b.NextOffset())
		if committed && b.NumRecords() > 0 && wanted(b) {
			batches = append(batches, b...)
		}
	}
	return batches, next
}
