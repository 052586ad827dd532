package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

const shareGroupDescribeKey = 77

const shareGroupType = "share"

// describeShareGroups describes share groups (ShareGroupDescribe, key 77). Several members may read the same partition.
func describeShareGroups(ctx context.Context, admin *kadm.Client, names []string, found map[string]GroupDescription, errs map[string]error) {
	groups, err := admin.DescribeShareGroups(ctx, names...)
	for _, name := range names {
		g, ok := groups[name]
		switch {
		case !ok && err != nil:
			errs[name] = shardError(err)
		case ok && g.Err != nil:
			errs[name] = g.Err
		case ok:
			found[name] = shareGroup(&g)
		}
	}
}

func shareGroup(g *kadm.DescribedShareGroup) GroupDescription {
	d := GroupDescription{
		Group: g.GroupID, Type: shareGroupType, State: g.GroupState, ProtocolType: shareGroupType, Assignor: g.Assignor, Epoch: &g.GroupEpoch,
		Coordinator: coordinatorOf(g.Coordinator), MemberCount: len(g.Members), Members: []GroupMember{},
	}
	for _, m := range g.Members {
		row := GroupMember{
			MemberID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Subscribed: slices.Sorted(slices.Values(m.SubscribedTopicNames)), Assignment: map[string][]int32{},
		}
		for _, t := range m.Assignment.Sorted() {
			row.Assignment[t.Topic] = t.Partitions
		}
		d.Members = append(d.Members, row)
	}
	return d
}

// addShareOffsets adds the partitions of share groups (DescribeShareGroupOffsets, key 90). The share-partition start offset, that of the
// first unprocessed record, serves as the committed offset. Members are not named beside partitions, as each may have many. It returns the
// end offsets of the groups' topics.
func addShareOffsets(ctx context.Context, admin *kadm.Client, list []*GroupDescription) (kadm.ListedOffsets, error) {
	if len(list) == 0 {
		return nil, nil
	}
	names := make([]string, len(list))
	for i, d := range list {
		names[i] = d.Group
	}
	groups, err := admin.DescribeShareGroupOffsets(ctx, names...)
	var topics []string
	for _, g := range groups {
		for topic := range g.Offsets {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	ends, endErr := endOffsets(ctx, admin, slices.Compact(topics))
	var errs []error
	for _, d := range list {
		g, ok := groups[d.Group]
		if !ok {
			g.Err = orMissing(shardError(err))
		}
		if g.Err != nil {
			errs = append(errs, fmt.Errorf("fetch offsets of group %s: %w", d.Group, g.Err))
			continue
		}
		d.addShares(g.Offsets, ends, shardError(endErr))
	}
	return ends, errors.Join(errs...)
}

func (d *GroupDescription) addShares(offsets kadm.ShareOffsets, ends kadm.ListedOffsets, endErr error) {
	all := map[topicPartition]kadm.ShareOffset{}
	for topic, partitions := range offsets {
		for p, o := range partitions {
			all[topicPartition{topic, p}] = o
		}
	}
	var total int64
	d.Partitions = []GroupPartition{}
	for _, p := range sortedKeys(all) {
		o, row := all[p], GroupPartition{Topic: p.topic, Partition: p.partition}
		end, err := listedOffset(ends, p)
		if err != nil && endErr != nil {
			err = endErr
		}
		if o.Err != nil {
			err = o.Err
		} else if o.StartOffset >= 0 {
			row.Committed = &o.StartOffset
		}
		row.LogEnd = end
		switch {
		case o.Err == nil && o.Lag >= 0:
			row.Lag = &o.Lag
		case row.Committed != nil && end != nil:
			lag := max(0, *end-o.StartOffset)
			row.Lag = &lag
		}
		if row.Lag != nil {
			total += *row.Lag
			d.TotalLag = &total
		}
		if err != nil {
			row.Error = oneLine(err.Error())
		}
		d.Partitions = append(d.Partitions, row)
	}
}

// shareOffsets returns a share group's start offsets in the form of committed offsets.
func shareOffsets(ctx context.Context, admin *kadm.Client, group string) (kadm.OffsetResponses, error) {
	all, err := admin.DescribeShareGroupOffsets(ctx, group)
	if err == nil {
		err = all[group].Err
	}
	if err != nil {
		return nil, shardError(err)
	}
	committed := kadm.OffsetResponses{}
	all[group].Offsets.Each(func(o kadm.ShareOffset) {
		committed.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset, LeaderEpoch: -1}, Err: o.Err})
	})
	return committed, nil
}

// deleteShareOffsets deletes a share group's offsets for whole topics.
func deleteShareOffsets(ctx context.Context, admin *kadm.Client, group string, selections []PartitionSelection) (*DeletedOffsets, error) {
	var topics []string
	for _, s := range selections {
		if len(s.Partitions) > 0 {
			return nil, Usagef("%s is a share group: offsets can be deleted only for whole topics", group)
		}
		topics = append(topics, s.Topic)
	}
	committed, err := shareOffsets(ctx, admin, group)
	if err != nil {
		return nil, fmt.Errorf("delete offsets of group %s: %w", group, err)
	}
	responses, err := admin.DeleteShareGroupOffsets(ctx, group, topics...)
	if err != nil {
		return nil, fmt.Errorf("delete offsets of group %s: %w", group, err)
	}
	d := &DeletedOffsets{Group: group, Offsets: []DeletedOffset{}}
	var errs []error
	for _, topic := range Distinct(topics) {
		err, found := responses.Lookup(topic)
		if !found {
			err = orMissing(nil)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("delete offsets of group %s, %s: %w", group, topic, err))
			continue
		}
		for _, p := range slices.Sorted(maps.Keys(committed[topic])) {
			d.Offsets = append(d.Offsets, DeletedOffset{Topic: topic, Partition: p})
		}
	}
	return d, errors.Join(errs...)
}

// alterShareOffsets sets a share group's start offsets. It returns a result for each partition.
func alterShareOffsets(ctx context.Context, admin *kadm.Client, group string, offsets kadm.Offsets) (kadm.OffsetResponses, error) {
	responses, err := admin.AlterShareGroupOffsets(ctx, group, offsets)
	if errors.Is(err, kerr.NonEmptyGroup) {
		return nil, errMembersJoined
	}
	out := kadm.OffsetResponses{}
	for topic, partitions := range responses {
		for p, err := range partitions {
			out.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: topic, Partition: p}, Err: err})
		}
	}
	return out, err
}
