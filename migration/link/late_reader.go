package link

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// sourceTail is the part of a source's partition that may have late writes.
type sourceTail struct {
	topicPartition
	topic    *kmsg.MetadataResponseTopic
	leader   int32
	boundary copying.Boundary
	copier   *int64 // see switchRecord.Producer
	own      copyback.Ranges
	start    int64 // the source's log start offset
	end      int64 // the source's high watermark

	// readTail sets these.
	next    int64 // all late writes below it were visited
	expired int64 // the number of offsets that the source had already deleted
	blocked bool  // an open transaction at next hides records that may be late writes
}

func (t *sourceTail) isLate(b kafkaproto.Batch) bool {
	return t.boundary.Precedes(b) && (t.copier == nil || *t.copier != int64(b.ProducerID()))
}

// maxConcurrentTails limits the partitions that are read at once. Each may hold lostBytes.
const maxConcurrentTails = 32

// readTail passes the late writes of a partition to visit, some batches at a time. It stops without an error before
// t.end if a transaction is open there.
func (s *source) readTail(ctx context.Context, t *sourceTail, visit func(batches []byte) error) error {
	t.next = max(t.boundary.First(), t.start)
	t.expired = t.own.Others(t.boundary.First(), t.next)
	for t.next = t.own.Pass(t.next); t.next < t.end; t.next = t.own.Pass(t.next) {
		p, err := s.fetchTail(ctx, t, t.next, true)
		if err != nil {
			return err
		}
		if t.next >= p.LastStableOffset {
			t.blocked, err = s.hasMoreThanAborts(ctx, t, max(t.next, t.boundary.End))
			return err
		}
		late, next := copying.CommittedBatches(p, t.isLate)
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
	got, err = s.node().FetchPartition(ctx, s.client.Broker(int(t.leader)), copying.PartitionID(t.topic.TopicID, t.Partition), from, lostBytes, committed)
	if err != nil {
		return nil, err
	}
	return got, s.sourceError(got.ErrorCode, "Read", "--topic "+s.sourceName(t.Topic))
}
