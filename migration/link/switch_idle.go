package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// A switchover observes the source's log end offsets for at least minIdleWait. It is rejected if it would have to wait
// for more than maxIdleWait, so that it responds within the command line's default timeout.
const (
	minIdleWait = time.Second
	maxIdleWait = 15 * time.Second
)

// switchFromIdle is the switchover from a source that cannot hold its writes, such as Apache Kafka. The operator must
// stop the clients first. It checks that the source is idle, drains the link, checks again that no log has grown, and
// then promotes the mirrors. The source stays writable, so the link then watches it (see late.go).
//
// Force does not override a log that is growing, because a switchover promises every record.
func (s *source) switchFromIdle(ctx context.Context, l *controller.Link, r *request, timeout time.Duration) (any, error) {
	ends, err := s.listOffsets(ctx, partition.LatestTimestamp)
	if err != nil {
		return nil, err
	}
	committed, err := s.readCommits(ctx)
	if err != nil {
		return nil, err
	}
	idleErr := s.awaitIdle(ctx, ends, time.Duration(r.IdleMillis)*time.Millisecond)
	f := s.checkSwitch(ctx, l)
	if idleErr != nil {
		f.object(idleErr)
		return nil, f.err()
	}
	f.object(s.checkCommits(ctx, committed))
	checked, err := f.verdict(r.Force)
	if err != nil {
		return nil, err
	}
	if err := s.drain(ctx, l, ends, timeout, r.DryRun); err != nil {
		return nil, err
	}
	all := s.gather(ctx)
	if len(all.ends()) < len(all.Partitions) {
		return nil, errors.Join(errors.New("a mirror has lost its leader during the switch: try again"), all.unreachable)
	}
	if err := s.checkIdle(ctx, ends); err != nil {
		return nil, err
	}
	notes := slices.Concat([]string{
		fmt.Sprintf("%d partitions of link %s are writable here and have all records; copying has ended", len(ends), l.Name),
		"the source stays writable: keep the link, which reports late writes there, until you retire the source",
	}, s.registryNotes(), checked, all.abortedNotes())
	return commandResponse(r, notes...), s.promoteMirrors(ctx, r.DryRun, all)
}

// awaitIdle returns an error unless the source's logs stay at ends until they have been idle for a period. The time for
// which the mirrors have already seen them idle counts.
func (s *source) awaitIdle(ctx context.Context, ends []offset, period time.Duration) error {
	all := s.gather(ctx)
	reports := all.byPartition()
	wait := minIdleWait
	for _, end := range ends {
		if p := reports[end.topicPartition]; p != nil && p.SourceEnd == end.Offset {
			wait = max(wait, period-p.Idle)
		} else {
			wait = max(wait, period)
		}
	}
	if wait > maxIdleWait {
		early := fmt.Errorf("the source is not known to have been idle for %v (--idle): try again in %v", period, wait.Round(time.Second))
		return errors.Join(early, s.recentWrites(ctx, all, period))
	}
	for deadline := s.now().Add(wait); s.now().Before(deadline); {
		if !env.Sleep(ctx, s.Env.Clock, minIdleWait) {
			return ctx.Err()
		}
		if err := s.checkIdle(ctx, ends); err != nil {
			return err
		}
	}
	return nil
}

// drain completes the copy of a source whose clients are stopped or held: its records up to ends, its metadata and its
// committed offsets, deletions included. A dry run does only what the periodic sync would do anyway.
func (s *source) drain(ctx context.Context, l *controller.Link, ends []offset, timeout time.Duration, dryRun bool) error {
	if err := s.awaitBounds(ctx, ends, timeout); err != nil {
		return err
	}
	if err := s.syncMetadata(ctx, l); err != nil {
		return err
	}
	offsets := offsetSync{source: s, final: true}
	if dryRun {
		return s.retry(ctx, timeout, func() error { return offsets.sync(ctx, l) })
	}
	if err := s.updateProgress(ctx, func(*progress) {}); err != nil { // see commitOrder.ReadAt
		return err
	}
	return s.retry(ctx, timeout, func() error {
		_, err := s.pruneEverywhere(ctx, false)
		return errors.Join(err, offsets.sync(ctx, l))
	})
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
	var written []topicPartition
	for i, end := range before[:min(len(before), len(now))] {
		if now[i].topicPartition == end.topicPartition && now[i].Offset != end.Offset {
			written = append(written, end.topicPartition)
		}
	}
	if len(written) > 0 {
		return s.writersError(ctx, written, "is still receiving records at the source")
	}
	return errors.New("partitions were added at the source during the switch: try again")
}

// listOffsets returns the source's earliest or latest offsets for all mirror partitions, in the order of the metadata.
func (s *source) listOffsets(ctx context.Context, timestamp int64) ([]offset, error) {
	var partitions []topicPartition
	for _, t := range mirrorsOf(s.Quorum.Image(), s.opened.Name) {
		for _, part := range t.Partitions {
			partitions = append(partitions, topicPartition{Topic: t.Name, Partition: int32(part.ID)})
		}
	}
	return s.listOffsetsOf(ctx, partitions, timestamp)
}

// listOffsetsOf is listOffsets for the given partitions, which must be grouped by topic. After an error the result is
// partial.
func (s *source) listOffsetsOf(ctx context.Context, partitions []topicPartition, timestamp int64) (offsets []offset, err error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	for i, at := range partitions {
		if i == 0 || partitions[i-1].Topic != at.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: s.sourceName(at.Topic)})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: at.Partition, CurrentLeaderEpoch: -1, Timestamp: timestamp, UnknownTags: copying.Undelayed(),
		})
	}
	resp, err := req.RequestWith(ctx, s)
	if resp == nil {
		return nil, err
	}
	listed := map[topicPartition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				listed[topicPartition{Topic: s.Rename + t.Topic, Partition: p.Partition}] = p.Offset
			}
		}
	}
	for _, at := range partitions {
		if found, ok := listed[at]; ok {
			offsets = append(offsets, offset{topicPartition: at, Offset: found, Epoch: -1})
		} else if err == nil {
			err = fmt.Errorf("the source returned no offset for %s", at)
		}
	}
	return offsets, err
}
