package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	scanFetchBytes = 256 << 10
	scanRetryPause = 100 * time.Millisecond
	scanMaxWait    = 500 * time.Millisecond // for records that a broker loads from its object store
)

var errPastEnd = errors.New("the leader's log ends before it")

// unreadableBatchError ends a scan at a batch that sampled validation has stored, although its records cannot be read.
type unreadableBatchError struct {
	offsets OffsetRange
	cause   error
}

func (e *unreadableBatchError) Error() string {
	return fmt.Sprintf("cannot read the batch with offsets %d to %d: %v", e.offsets.Start, e.offsets.End-1, e.cause)
}

// recordScanner reads chosen offsets with single Fetch requests. Unlike a consumer, it does not prefetch, jumps over the offsets between
// ranges, and can read records that are not due yet. It includes the records of open and aborted transactions.
type recordScanner struct {
	client  *kgo.Client
	timeout time.Duration // of one fetch, with its retries
	topics  kadm.TopicDetails
	deleted func(topicPartition, OffsetRange)                   // optional; receives the requested offsets that are below the log start offset
	ended   func(kafkaproto.ProducerID, kafkaproto.ControlType) // optional; receives the transaction markers that a scan passes
}

// recordVisitor must copy the bytes that it keeps.
type recordVisitor func(kafkaproto.Batch, kafkaproto.Record) error

func newRecordScanner(client *kgo.Client, timeout time.Duration) *recordScanner {
	return &recordScanner{client: client, timeout: timeout, topics: kadm.TopicDetails{}}
}

// scan visits the records in ranges, which are sorted and do not overlap. It omits deleted offsets, and stops at the first error of
// visit. It returns errPastEnd if the log ends before the ranges do.
func (s *recordScanner) scan(ctx context.Context, p topicPartition, ranges []OffsetRange, visit recordVisitor) error {
	var next int64
	skipTo := func(offset int64) {
		next = offset
		for len(ranges) > 0 && ranges[0].End <= next {
			ranges = ranges[1:]
		}
	}
	for skipTo(0); len(ranges) > 0; {
		wanted := max(next, ranges[0].Start)
		batches, from, err := s.fetch(ctx, p, wanted)
		if err != nil {
			return err
		}
		if from > wanted && s.deleted != nil {
			s.deleted(p, OffsetRange{wanted, min(from, ranges[len(ranges)-1].End)})
		}
		skipTo(from)
		for len(batches) > 0 && len(ranges) > 0 {
			var b kafkaproto.Batch
			if b, batches, err = kafkaproto.NextBatch(batches); err != nil && next > from {
				break // a response may end with a partial batch
			}
			if err == nil && !b.IsControl() && int64(b.LastOffset()) >= ranges[0].Start {
				err = visitBatch(b, next, ranges, visit)
			}
			if err == nil && b.IsControl() && s.ended != nil {
				var outcome kafkaproto.ControlType
				outcome, _, err = b.ControlType()
				s.ended(b.ProducerID(), outcome)
			}
			if err != nil {
				return err
			}
			skipTo(max(next, int64(b.NextOffset())))
		}
		if next == from && len(ranges) > 0 {
			return fmt.Errorf("offset %d: %w", from, errPastEnd)
		}
	}
	return nil
}

func visitBatch(b kafkaproto.Batch, from int64, ranges []OffsetRange, visit recordVisitor) error {
	if err := b.CheckCRC(); err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	var visitErr error
	err := kafkaproto.Records(b, func(r kafkaproto.Record) error {
		offset := int64(r.Offset)
		for len(ranges) > 0 && ranges[0].End <= offset {
			ranges = ranges[1:]
		}
		if len(ranges) == 0 || offset < max(from, ranges[0].Start) {
			return nil
		}
		visitErr = visit(b, r)
		return visitErr
	})
	if err != nil && visitErr == nil && b.Unreadable() {
		return &unreadableBatchError{OffsetRange{int64(b.BaseOffset()), int64(b.NextOffset())}, err}
	}
	return err
}

// fetch returns the batches at offset, or at the log start offset if that is greater, and which of the two it used. It returns no batches
// at or past the end of the log.
func (s *recordScanner) fetch(ctx context.Context, p topicPartition, offset int64) (batches []byte, from int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	undelayed := false // needs another ACL, so it is used only past the due offset
	var wait time.Duration
	for {
		got, err := s.fetchOnce(ctx, p, offset, undelayed, wait)
		switch {
		case errors.Is(err, kerr.OffsetOutOfRange):
			start, err := s.logStart(ctx, p)
			if err != nil || start <= offset {
				return nil, offset, err
			}
			offset = start
			continue
		case undelayed && errors.Is(err, kerr.TopicAuthorizationFailed):
			return nil, offset, fmt.Errorf("reading records that are not due needs READ and DESCRIBE_CONFIGS on the topic: %w", err)
		case err != nil:
			if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
				return nil, offset, err
			}
			delete(s.topics, p.topic) // the leader may have changed
		case len(got.RecordBatches) > 0 || offset >= got.HighWatermark && undelayed:
			return got.RecordBatches, offset, nil
		case offset >= got.HighWatermark:
			undelayed = true
			continue
		default:
			wait = scanMaxWait
		}
		select {
		case <-ctx.Done():
			return nil, offset, firstOf(err, ctx.Err())
		case <-time.After(scanRetryPause):
		}
	}
}

func (s *recordScanner) fetchOnce(ctx context.Context, p topicPartition, offset int64, undelayed bool, wait time.Duration) (*kmsg.FetchResponseTopicPartition, error) {
	topic, err := s.topic(ctx, p.topic)
	if err != nil {
		return nil, err
	}
	detail, ok := topic.Partitions[p.partition]
	if !ok || detail.Leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = p.partition
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = scanFetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxBytes = scanFetchBytes
	req.MaxWaitMillis = int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	if undelayed {
		req.UnknownTags.Set(kafkaproto.TagUndelayed, nil)
	}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(detail.Leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 { // as when a quota is exceeded
		return nil, orMissing(kerr.ErrorForCode(resp.ErrorCode))
	}
	got := &resp.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}

// topic returns a topic's metadata, which is cached until a fetch fails.
func (s *recordScanner) topic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	if d, ok := s.topics[name]; ok {
		return d, nil
	}
	found, err := kadm.NewClient(s.client).ListTopicsWithInternal(Fresh(ctx), name)
	d, ok := found[name]
	if err = firstOf(err, d.Err); err != nil || !ok {
		return d, orMissing(err)
	}
	s.topics[name] = d
	return d, nil
}

func (s *recordScanner) logStart(ctx context.Context, p topicPartition) (start int64, err error) {
	failed := queryLeaders(ctx, s.client, map[topicPartition]bool{p: true},
		func(_ bool, req *kmsg.ListOffsetsRequestTopicPartition) { req.Timestamp = -2 },
		func(_ bool, resp *kmsg.ListOffsetsResponseTopicPartition) { start = resp.Offset })
	return start, failed[p]
}
