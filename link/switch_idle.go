package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/partition"
)

// idleTime is how long the source's log end offsets must stay unchanged for its producers to count as stopped.
const idleTime = time.Second

// switchFromIdle is the switchover from a source that cannot hold its writes, such as Apache Kafka. The operator must
// stop the producers first. It checks that the source is idle, waits for the last records and committed offsets, checks
// again that no log has grown, and then promotes the mirrors. The source stays writable.
func (s *source) switchFromIdle(ctx context.Context, l *controller.Link, r *request, timeout time.Duration) (any, error) {
	registryNotes, err := s.checkRegistryBeforeSwitch(ctx, r.Force)
	if err != nil {
		return nil, err
	}
	ends, err := s.listOffsets(ctx, partition.LatestTimestamp)
	if err != nil {
		return nil, err
	}
	env.Sleep(ctx, s.Env.Clock, idleTime)
	if err := s.checkIdle(ctx, ends); err != nil {
		return nil, err
	}
	if err := s.awaitBounds(ctx, ends, timeout); err != nil {
		return nil, err
	}
	offsets := offsetSync{source: s, final: true}
	if err := s.retry(ctx, timeout, func() error { return offsets.sync(ctx, l) }); err != nil {
		return nil, err
	}
	if err := s.checkIdle(ctx, ends); err != nil {
		return nil, err
	}
	notes := []string{fmt.Sprintf("%d partitions of link %s are writable here and have all records; copying has ended", len(ends), l.Name)}
	notes = append(notes, registryNotes...)
	if l.Standby {
		notes = append(notes, lines(s.checkUsers(ctx))...)
	}
	return commandResponse(r, append(notes, s.gather(ctx).abortedNotes()...)...), s.promoteMirrors(ctx, r.DryRun)
}

// awaitBounds is awaitEnds with the source's log start offsets, so that deleted records do not reappear after the
// switchover.
func (s *source) awaitBounds(ctx context.Context, ends []offset, timeout time.Duration) error {
	listed, err := s.listOffsets(ctx, partition.EarliestTimestamp)
	if err != nil {
		return err
	}
	starts := map[topicPartition]int64{}
	for _, start := range listed {
		starts[start.topicPartition] = start.Offset
	}
	bounds := slices.Clone(ends)
	for i := range bounds {
		bounds[i].LogStart = starts[bounds[i].topicPartition]
	}
	return s.awaitEnds(ctx, bounds, timeout)
}

// checkIdle returns an error if the source's log end offsets differ from before.
func (s *source) checkIdle(ctx context.Context, before []offset) error {
	now, err := s.listOffsets(ctx, partition.LatestTimestamp)
	if err != nil || slices.Equal(now, before) {
		return err
	}
	for i, end := range before[:min(len(before), len(now))] {
		if now[i].topicPartition == end.topicPartition && now[i].Offset != end.Offset {
			return fmt.Errorf("the source is still receiving records (%d in %s): stop its producers first. Only paired clusters can hold writes", now[i].Offset-end.Offset, end.topicPartition)
		}
	}
	return errors.New("partitions were added at the source during the switch: try again")
}

// listOffsets returns the source's earliest or latest offsets for all mirror partitions, in the order of the metadata.
func (s *source) listOffsets(ctx context.Context, timestamp int64) ([]offset, error) {
	var ends []offset
	req := kmsg.NewPtrListOffsetsRequest()
	for _, t := range mirrorsOf(s.Quorum.Image(), s.opened.Name) {
		topic := kmsg.ListOffsetsRequestTopic{Topic: s.sourceName(t.Name)}
		for _, part := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{
				Partition: int32(part.ID), CurrentLeaderEpoch: -1, Timestamp: timestamp, UnknownTags: undelayed(),
			})
			ends = append(ends, offset{topicPartition: topicPartition{t.Name, int32(part.ID)}, Epoch: -1})
		}
		req.Topics = append(req.Topics, topic)
	}
	if len(ends) == 0 {
		return nil, nil
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	listed := map[topicPartition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				listed[topicPartition{s.Rename + t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	for i := range ends {
		var ok bool
		if ends[i].Offset, ok = listed[ends[i].topicPartition]; !ok {
			return nil, fmt.Errorf("the source returned no offset for %s", ends[i].topicPartition)
		}
	}
	return ends, nil
}
