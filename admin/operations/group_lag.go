package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// addLag adds the partitions of groups: their committed offsets (OffsetFetch), the ends of their logs (ListOffsets), and the members
// that they are assigned to. If a topic is named, others may be left out.
func addLag(ctx context.Context, admin *kadm.Client, groups GroupDescriptions, o DescribeGroupsOptions) error {
	var list, shares []*GroupDescription
	for i := range groups {
		if groups[i].Type == shareGroupType {
			shares = append(shares, &groups[i])
		} else {
			list = append(list, &groups[i])
		}
	}
	ends, err := addCommitted(ctx, admin, list, o.Topic)
	shareEnds, shareErr := addShareOffsets(ctx, admin, shares)
	if !o.CountOffsets {
		for _, d := range list {
			d.addUncommitted(ends)
		}
		for _, d := range shares {
			d.addUncommitted(shareEnds)
		}
	}
	return errors.Join(err, shareErr)
}

// addUncommitted adds the other partitions of the group's topics, which have neither a committed offset nor a member. Their lag is unknown,
// because it depends on auto.offset.reset. A partition that has never had a record is left out: it cannot add to the lag.
func (d *GroupDescription) addUncommitted(ends kadm.ListedOffsets) {
	listed := map[topicPartition]bool{}
	for i := range d.Partitions {
		listed[topicPartition{d.Partitions[i].Topic, d.Partitions[i].Partition}] = true
	}
	for _, topic := range topicsOf(sortedKeys(listed)) {
		for partition, end := range ends[topic] {
			if partition < 0 || listed[topicPartition{topic, partition}] || end.Err == nil && end.Offset == 0 {
				continue
			}
			row := GroupPartition{Topic: topic, Partition: partition}
			if end.Err != nil {
				row.Error = oneLine(end.Err.Error())
			} else {
				row.LogEnd = new(end.Offset)
			}
			d.Partitions = append(d.Partitions, row)
		}
	}
	slices.SortFunc(d.Partitions, func(a, b GroupPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// filterByTopic keeps the groups that have partitions of a topic, and only those partitions.
func (l GroupDescriptions) filterByTopic(topic string) GroupDescriptions {
	for i := range l {
		l[i].Partitions = slices.DeleteFunc(l[i].Partitions, func(p GroupPartition) bool { return p.Topic != topic })
		l[i].sumLag()
	}
	return slices.DeleteFunc(l, func(g GroupDescription) bool { return len(g.Partitions) == 0 })
}

// addCommitted returns the end offsets of the groups' topics.
func addCommitted(ctx context.Context, admin *kadm.Client, list []*GroupDescription, topic string) (kadm.ListedOffsets, error) {
	if len(list) == 0 {
		return nil, nil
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
	return ends, errors.Join(errs...)
}

// endOffsets returns nothing for an empty list of topics, for which kadm would list all topics. A partition whose leader does not respond
// has an entry with the error, which kadm leaves out.
func endOffsets(ctx context.Context, admin *kadm.Client, topics []string) (kadm.ListedOffsets, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	details, _ := admin.ListTopicsWithInternal(ctx, topics...) // first, because a silent leader uses up ctx; ListEndOffsets reports the error
	ends, err := admin.ListEndOffsets(ctx, topics...)
	if _, denied := errors.AsType[*kadm.AuthError](err); denied && len(topics) > 1 { // kadm fails for all topics if one is hidden
		all := kadm.ListedOffsets{}
		var first error
		for half := range slices.Chunk(topics, (len(topics)+1)/2) {
			ends, err := endOffsets(ctx, admin, half)
			maps.Copy(all, ends)
			first = cmp.Or(first, err)
		}
		return all, first
	}
	if err == nil || ends == nil {
		return ends, err
	}
	details.EachPartition(func(p kadm.PartitionDetail) {
		if _, ok := ends.Lookup(p.Topic, p.Partition); ok {
			return
		}
		if ends[p.Topic] == nil {
			ends[p.Topic] = map[int32]kadm.ListedOffset{}
		}
		ends[p.Topic][p.Partition] = kadm.ListedOffset{Topic: p.Topic, Partition: p.Partition, Offset: -1, Err: shardError(err)}
	})
	return ends, err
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
	d.sumLag()
}

// sumLag sets the total lag.
func (d *GroupDescription) sumLag() {
	var total int64
	for i := range d.Partitions {
		if lag := d.Partitions[i].Lag; lag != nil {
			total += *lag
		}
	}
	d.TotalLag = &total
}
