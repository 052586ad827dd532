package link

// How a live switch compares the mirrors with the source. Clients wait meanwhile, so the number of round trips is constant.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// drainLive waits until the mirrors have caught up with a source that receives no more forwarded requests.
func (s *source) drainLive(ctx context.Context, l *controller.Link, left func() time.Duration) error {
	if err := s.mirrorNewPartitions(ctx, l); err != nil {
		return err
	}
	return s.retry(ctx, left(), func() error { // the source may still be writing transaction markers
		ends, err := s.listOffsets(ctx, partition.LatestTimestamp)
		if err == nil {
			err = s.awaitBounds(ctx, slices.DeleteFunc(ends, s.mayGrow), min(left(), 2*fetchWait))
		}
		if err == nil {
			err = s.checkSourceEnds(ctx, s.gather(ctx).ends())
		}
		return err
	})
}

// mirrorNewPartitions repeats the metadata sync of checkReady, which reads all configs, only if the source has new partitions.
func (s *source) mirrorNewPartitions(ctx context.Context, l *controller.Link) error {
	m, err := s.metadata(ctx, nil)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		mirror, ok := s.Quorum.Image().TopicByID(t.TopicID)
		if !s.staysAtSource(textOf(t.Topic)) && (!ok || len(mirror.Partitions) < len(t.Partitions)) {
			return s.syncMetadata(ctx, l)
		}
	}
	return nil
}

// verifySealed is step 3. The order matters: the source is read last.
func (s *source) verifySealed(ctx context.Context, timeout time.Duration) (all *report, err error) {
	if err := s.callEveryBroker(ctx, opReport); err != nil {
		return nil, err
	}
	err = s.retry(ctx, timeout, func() error {
		all = s.gather(ctx)
		for _, p := range all.Partitions {
			if p.Next < 0 || p.End != p.Next {
				return fmt.Errorf("%s has no leader here, or is not replicated", p.topicPartition())
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, s.checkSourceEnds(ctx, all.ends())
}

// staysAtSource reports whether a topic is excluded and has no mirror. No request for such a topic is forwarded.
func (s *source) staysAtSource(topic string) bool {
	_, exists := s.Quorum.Image().Topic(topic)
	return !exists && !s.topics.selects(topic)
}

// mayGrow reports whether the consumers of excluded topics write to a partition.
func (s *source) mayGrow(at offset) bool {
	return at.Topic == kafkaproto.OffsetsTopic && isPartial(&s.LinkSettings)
}

func errGrown(at topicPartition) error {
	return fmt.Errorf("%s has grown at the source during the switch: stop any direct clients that write to it, and try again", at)
}

// uncopied is a range of offsets that only the source has.
type uncopied struct{ from, to int64 }

// checkSourceEnds returns an error unless the source has nothing beyond the mirrors' ends, except commits for excluded topics.
func (s *source) checkSourceEnds(ctx context.Context, ends []offset) error {
	local := map[topicPartition]int64{}
	for _, end := range ends {
		local[end.topicPartition] = end.Offset
	}
	now, err := s.listOffsets(ctx, partition.LatestTimestamp)
	if err != nil {
		return err
	}
	commits := map[int32]uncopied{}
	for _, end := range now {
		switch copied, ok := local[end.topicPartition]; {
		case !ok:
			return fmt.Errorf("%s has no leader here", end.topicPartition)
		case copied == end.Offset:
		case copied < end.Offset && s.mayGrow(end):
			commits[end.Partition] = uncopied{copied, end.Offset}
		default:
			return errGrown(end.topicPartition)
		}
	}
	if len(commits) == 0 {
		return nil
	}
	return s.checkUncopiedCommits(ctx, commits)
}

// checkUncopiedCommits reads ranges of __consumer_offsets, by partition, with one fetch from each leader. It empties ranges on success.
func (s *source) checkUncopiedCommits(ctx context.Context, ranges map[int32]uncopied) (errs error) {
	m, err := s.metadata(ctx, []string{kafkaproto.OffsetsTopic})
	if err != nil || len(m.Topics) != 1 {
		return errors.Join(errors.New("cannot find the source's group coordinators"), err)
	}
	byLeader := map[int32][]kmsg.FetchRequestTopicPartition{}
	for _, p := range m.Topics[0].Partitions {
		if r, ok := ranges[p.Partition]; ok {
			part := kmsg.NewFetchRequestTopicPartition()
			part.Partition = p.Partition
			part.FetchOffset = r.from
			part.PartitionMaxBytes = partitionBytes
			byLeader[p.Leader] = append(byLeader[p.Leader], part)
		}
	}
	var mu sync.Mutex
	inParallel(slices.Collect(maps.Keys(byLeader)), maxConcurrentPartitions, func(leader int32) {
		req := kmsg.NewPtrFetchRequest()
		req.MaxBytes = fetchBytes
		req.SessionEpoch = -1
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: m.Topics[0].TopicID, Partitions: byLeader[leader]}}
		resp, err := req.RequestWith(ctx, s.client.Broker(int(leader)))
		mu.Lock()
		defer mu.Unlock()
		if err != nil || len(resp.Topics) != 1 {
			errs = errors.Join(errs, err)
			return
		}
		for _, p := range resp.Topics[0].Partitions {
			if s.hasOnlyExcludedCommits(p.RecordBatches, ranges[p.Partition]) {
				delete(ranges, p.Partition)
			}
		}
	})
	if errs == nil && len(ranges) > 0 {
		return errGrown(topicPartition{Topic: kafkaproto.OffsetsTopic, Partition: slices.Min(slices.Collect(maps.Keys(ranges)))})
	}
	return errs
}

// hasOnlyExcludedCommits reports whether every offset of a range is a commit for a topic that stays at the source.
func (s *source) hasOnlyExcludedCommits(batches []byte, r uncopied) bool {
	unexplained := r.to - r.from
	for b, rest, err := kafkaproto.NextBatch(batches); err == nil && int64(b.NextOffset()) <= r.to; b, rest, err = kafkaproto.NextBatch(rest) {
		if b.IsControl() || int64(b.BaseOffset()) < r.from {
			return false
		}
		for _, commit := range commitsIn(b) {
			if s.staysAtSource(commit.Topic) {
				unexplained--
			}
		}
	}
	return unexplained == 0
}
