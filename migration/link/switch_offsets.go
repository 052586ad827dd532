package link

// A paired or forwarding link takes the groups' offsets from its mirror of __consumer_offsets, and so assumes that the source's coordinators
// serve what that log says. A switchover checks this first, against the source's own OffsetFetch. A standby needs no such check, because
// its switchover commits the results of OffsetFetch (see drain).
//
// Groups keep committing meanwhile, so each broker proceeds as follows for the partitions that it leads:
//
//  1. It reads the source's end offsets, the groups' offsets, and the end offsets again.
//  2. It waits until the mirrors have reached the second end offsets.
//  3. It replays the mirrors. Each offset of step 1 must be there, unless the mirror has changed or deleted it since the first end offsets.
//
// The check precedes the hold, so clients do not wait for it.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/offsetlog"
	"github.com/streambus/streambus/partition"
)

const (
	// maxConcurrentReplays limits the partitions of __consumer_offsets that a broker reads at a time.
	maxConcurrentReplays = 4
	// recompareDelay separates the two attempts of checkOffsets.
	recompareDelay = 500 * time.Millisecond
)

// offsetComparison is a broker's part of the result.
type offsetComparison struct {
	Partitions int      `json:"partitions"` // of __consumer_offsets, that it has compared
	Groups     []string `json:"groups"`     // the groups with an offset that the mirror lacks, or that differs there
}

// checkOffsets objects if the mirror of __consumer_offsets differs from the source's OffsetFetch. It repeats a failed comparison once,
// because a coordinator may be loading, or may apply a record just after its log has it, and compaction may overtake a replay.
func (s *source) checkOffsets(ctx context.Context, f *findings) {
	groups, err := s.compareOffsetsEverywhere(ctx)
	if (len(groups) > 0 || err != nil) && env.Sleep(ctx, s.Env.Clock, recompareDelay) {
		groups, err = s.compareOffsetsEverywhere(ctx)
	}
	if len(groups) > 0 {
		f.object(fmt.Errorf("the source reports committed offsets that the mirror of %s lacks, for the groups %s, which would reread or skip records: "+
			"run `streambus link recopy %[1]s`, or commit these offsets again", kafkaproto.OffsetsTopic, listOf(groups)))
	}
	if err != nil {
		f.object(fmt.Errorf("cannot compare the groups' offsets with the source's: %s", summary(lines(err))))
	}
}

func (s *source) compareOffsetsEverywhere(ctx context.Context) (groups []string, errs error) {
	image := s.Quorum.Image()
	t, ok := image.Topic(kafkaproto.OffsetsTopic)
	if !ok || t.MirroredBy() == "" { // checkCoordinatorTopics and planInternal object if the source has groups
		return nil, nil
	}
	compared := 0
	var mu sync.Mutex
	inParallel(unfencedBrokers(image), maxConcurrentPartitions, func(id int32) {
		r, err := callNode[report](ctx, s, id, opReport, request{CompareOffsets: true})
		if err == nil && r.Offsets == nil {
			err = fmt.Errorf("the response of broker %d lacks the comparison", id)
		}
		mu.Lock()
		defer mu.Unlock()
		errs = errors.Join(errs, err)
		if err == nil {
			compared += r.Offsets.Partitions
			groups = append(groups, r.Offsets.Groups...)
		}
	})
	if errs == nil && compared != len(t.Partitions) {
		errs = fmt.Errorf("the leaders of %s are changing here: try again", t.Name)
	}
	return groups, errs
}

// compareOffsets performs steps 1 to 3 on one broker.
func (s *source) compareOffsets(ctx context.Context) (*offsetComparison, error) {
	t, ok := s.Quorum.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return &offsetComparison{}, nil
	}
	var led []topicPartition
	mirrors := map[int32]partition.Mirror{}
	s.node().ForEachLed([]*controller.Topic{t}, func(_ *controller.Topic, at topicPartition, m partition.Mirror) {
		led = append(led, at)
		mirrors[at.Partition] = m
	})
	before, err := s.listOffsetsOf(ctx, led, partition.LatestTimestamp)
	if err != nil {
		return nil, err
	}
	wanted, err := s.readOffsetsByCoordinator(ctx, int32(len(t.Partitions)), mirrors)
	if err != nil {
		return nil, err
	}
	after, err := s.listOffsetsOf(ctx, led, partition.LatestTimestamp)
	if err != nil {
		return nil, err
	}
	hasNoGroups := func(end offset) bool { return len(wanted[end.Partition]) == 0 }
	err = s.awaitCopied(ctx, mirrors, slices.DeleteFunc(after, hasNoGroups))
	if err != nil {
		return nil, err
	}
	differing := map[string]bool{}
	var mu sync.Mutex
	inParallel(slices.DeleteFunc(before, hasNoGroups), maxConcurrentReplays, func(since offset) {
		keys, readErr := offsetlog.Differences(ctx, mirrors[since.Partition], wanted[since.Partition], kafkaproto.Offset(since.Offset))
		mu.Lock()
		defer mu.Unlock()
		err = errors.Join(err, wrapError(since.topicPartition.String(), readErr))
		for _, key := range keys {
			differing[key.Group] = true
		}
	})
	return &offsetComparison{Partitions: len(led), Groups: slices.Collect(maps.Keys(differing))}, err
}

// readOffsetsByCoordinator returns the source's offsets in the selected topics, by the partition of __consumer_offsets in which this
// cluster would look for them. It requests only the groups of the partitions in led.
func (s *source) readOffsetsByCoordinator(ctx context.Context, partitions int32, led map[int32]partition.Mirror) (map[int32]map[offsetlog.Key]int64, error) {
	coordinator := func(group string) int32 { return int32(kafkaproto.CoordinatorPartition(group, partitions)) }
	names, _, err := s.groupReader().listGroups(ctx)
	if err != nil {
		return nil, err
	}
	offsets, err := s.groupReader().readOffsets(ctx, slices.DeleteFunc(names, func(group string) bool {
		_, ok := led[coordinator(group)]
		return !ok
	}))
	wanted := map[int32]map[offsetlog.Key]int64{}
	for group, list := range offsets {
		p := coordinator(group)
		for _, at := range list {
			if !s.selectsOffset(at) {
				continue
			}
			if wanted[p] == nil {
				wanted[p] = map[offsetlog.Key]int64{}
			}
			wanted[p][offsetlog.Key{Group: group, Topic: at.Topic, Partition: at.Partition}] = at.Offset
		}
	}
	return wanted, err
}

// awaitCopied waits until the high watermarks of local mirrors have reached ends.
func (s *source) awaitCopied(ctx context.Context, mirrors map[int32]partition.Mirror, ends []offset) error {
	return s.retry(ctx, settleTimeout, func() error {
		for _, end := range ends {
			local, err := mirrors[end.Partition].Ends()
			if err != nil {
				return wrapError(end.topicPartition.String(), err)
			}
			if int64(local.High) < end.Offset {
				return fmt.Errorf("the mirror of %s is more than %v behind: wait until the link has caught up", end.topicPartition, settleTimeout)
			}
		}
		return nil
	})
}
