package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// addLag adds the partitions of groups: their committed offsets (OffsetFetch), the ends of their logs (ListOffsets), and the members
// that they are assigned to. If a topic is named, others may be left out.
func addLag(ctx context.Context, admin *kadm.Client, groups GroupDescriptions, topic string) error {
	var list, shares []*GroupDescription
	for i := range groups {
		if groups[i].Type == shareGroupType {
			shares = append(shares, &groups[i])
		} else {
			list = append(list, &groups[i])
		}
	}
	return errors.Join(addCommitted(ctx, admin, list, topic), addShareOffsets(ctx, admin, shares))
}

// thatRead keeps the groups that have partitions of a topic, with these alone.
func (l GroupDescriptions) thatRead(topic string) GroupDescriptions {
	for i := range l {
		l[i].Partitions = slices.DeleteFunc(l[i].Partitions, func(p GroupPartition) bool { return p.Topic != topic })
		l[i].addUp()
	}
	return slices.DeleteFunc(l, func(g GroupDescription) bool { return len(g.Partitions) == 0 })
}

func addCommitted(ctx context.Context, admin *kadm.Client, list []*GroupDescription, topic string) error {
	if len(list) == 0 {
		return nil
	}
	names := make([]string, len(list))
	for i := range list {
		names[i] = list[i].Group
	}
	fetched := admin.FetchManyOffsets(ctx, names...)
	var errs []error
	owned := make([]map[topicPartition]*GroupMember, len(list))
	var all []topicPartition
	for i := range list {
		owned[i] = list[i].assigned()
		if err := fetched[list[i].Group].Err; err != nil {
			errs = append(errs, fmt.Errorf("fetch offsets of group %s: %w", list[i].Group, err))
		}
		fetched[list[i].Group].Fetched.Each(func(o kadm.OffsetResponse) {
			p := topicPartition{o.Topic, o.Partition}
			if _, ok := owned[i][p]; !ok && (o.At >= 0 || o.Err != nil) {
				owned[i][p] = nil
			}
		})
		maps.DeleteFunc(owned[i], func(p topicPartition, _ *GroupMember) bool { return topic != "" && p.topic != topic })
		all = append(all, sortedKeys(owned[i])...)
	}
	ends, err := endOffsets(ctx, admin, topicsOf(all))
	for i := range list {
		list[i].addPartitions(owned[i], fetched[list[i].Group].Fetched, ends, shardError(err))
	}
	return errors.Join(errs...)
}

// endOffsets returns nothing for an empty list of topics, for which kadm would ask for all topics.
func endOffsets(ctx context.Context, admin *kadm.Client, topics []string) (kadm.ListedOffsets, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	return admin.ListEndOffsets(ctx, topics...)
}

// assigned returns the partitions of all members.
func (d *GroupDescription) assigned() map[topicPartition]*GroupMember {
	owned := map[topicPartition]*GroupMember{}
	for i := range d.Members {
		for topic, partitions := range d.Members[i].Assignment {
			for _, p := range partitions {
				owned[topicPartition{topic, p}] = &d.Members[i]
			}
		}
	}
	return owned
}

func (d *GroupDescription) addPartitions(owned map[topicPartition]*GroupMember, fetched kadm.OffsetResponses, ends kadm.ListedOffsets, listErr error) {
	d.Partitions = []GroupPartition{}
	for _, p := range sortedKeys(owned) {
		row := GroupPartition{Topic: p.topic, Partition: p.partition}
		if m := owned[p]; m != nil {
			row.MemberID, row.Host, row.ClientID = m.MemberID, m.Host, m.ClientID
		}
		var err error
		if row.LogEnd, err = listedOffset(ends, p); err != nil && listErr != nil {
			err = listErr
		}
		if o, ok := fetched.Lookup(p.topic, p.partition); ok && o.Err != nil {
			err = o.Err
		} else if ok && o.At >= 0 {
			row.Committed, row.Metadata = &o.At, o.Metadata
			if o.LeaderEpoch >= 0 {
				row.leaderEpoch = &o.LeaderEpoch
			}
		}
		if err != nil {
			row.Error = oneLine(err.Error())
		}
		if row.Committed != nil && row.LogEnd != nil {
			lag := *row.LogEnd - *row.Committed
			row.Lag = &lag
		}
		d.Partitions = append(d.Partitions, row)
	}
	d.addUp()
}

// addUp sets the total lag.
func (d *GroupDescription) addUp() {
	var total int64
	for i := range d.Partitions {
		if lag := d.Partitions[i].Lag; lag != nil {
			total += *lag
		}
	}
	d.TotalLag = &total
}
