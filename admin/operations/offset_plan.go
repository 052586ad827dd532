package operations

import (
	"context"
	"fmt"
	"time"
)

// PlanOffsetsOptions selects the partitions to compute offsets for.
type PlanOffsetsOptions struct {
	Group      string               // selects the rows of To.File
	Partitions []PartitionSelection // empty: none. To.File names its own partitions, which take their place
	To         ResetTo
	// Current has the group's offsets, by topic and partition. A partition without one counts as being at its end.
	Current map[string]map[int32]int64
}

// PlannedOffset is the new offset of one partition.
type PlannedOffset struct {
	Topic      string
	Partition  int32
	Offset     int64
	Start, End int64  // the log start offset and the high watermark
	Requested  *int64 // the offset before it was limited to that range; nil if To gives no number
	NoRecord   bool   // To is a time after the last record, so Offset is End
}

// PlanOffsets computes the offsets of a reset, sorted by topic and partition. Unlike ResetOffsets it never contacts the group, so it
// serves every group type, and groups that still have members. It returns a plan for all partitions, or an error.
func PlanOffsets(ctx context.Context, t Target, o PlanOffsetsOptions) ([]PlannedOffset, error) {
	scenario, err := o.To.scenario(time.Now(), true, []string{o.Group})
	if err != nil {
		return nil, err
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	selections := o.Partitions
	if scenario.kind == resetToFile {
		selections = nil
		for p := range scenario.file[o.Group] {
			selections = append(selections, PartitionSelection{p.topic, []int32{p.partition}})
		}
		if selections == nil {
			return nil, fmt.Errorf("%s has no offsets for group %s", o.To.File, o.Group)
		}
	}
	partitions, err := partitionsOf(ctx, admin, selections)
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	ranges, err := fetchOffsetBounds(ctx, admin, partitions, &scenario)
	if err != nil {
		return nil, err
	}
	positions := map[topicPartition]int64{}
	for p, l := range ranges {
		current, ok := o.Current[p.topic][p.partition]
		if !ok {
			current = l.end
		}
		positions[p] = current
	}
	includeWaiting(ctx, client, ranges, func(p topicPartition) int64 {
		offset, _ := scenario.explicit(o.Group, p, positions[p])
		return offset
	})
	plan := make([]PlannedOffset, len(partitions))
	for i, p := range partitions {
		l := ranges[p]
		current := positions[p]
		next, err := scenario.offset(o.Group, p, l, &current)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", p, err)
		}
		plan[i] = PlannedOffset{
			Topic: p.topic, Partition: p.partition, Offset: next.offset, Start: l.start, End: l.end, NoRecord: scenario.kind == resetToTime && !l.timeFound,
		}
		if offset, ok := scenario.explicit(o.Group, p, current); ok {
			plan[i].Requested = &offset
		}
	}
	return plan, nil
}
