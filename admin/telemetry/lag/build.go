package lag

import (
	"cmp"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// bytesPerPartition is an upper estimate of the memory that a group's partition takes in the samples that are alive at once.
const bytesPerPartition = 512

const (
	coordinatorUnavailable = "its coordinator is loading or does not respond"
	tooManyPartitions      = "its coordinator has too many partitions to examine: raise node.memory.bytes"
)

// builder turns the coordinators' overviews into the groups of the next sample.
type builder struct {
	image      *controller.Image
	config     *config.Config
	last, next *Sample
	// remaining limits the partitions without a committed offset. The coordinators limit the others.
	remaining int64
}

func (b *builder) addGroups(overviews []groups.GroupOverview, retained []*Group) {
	b.next.Groups = make([]Group, 0, len(overviews)+len(retained))
	for i := range overviews {
		b.next.Groups = append(b.next.Groups, b.group(&overviews[i]))
	}
	for _, before := range retained {
		g := Group{
			Name: before.Name, Share: before.Share, Membership: before.Membership, Objective: before.Objective, History: before.History,
			Unavailable: coordinatorUnavailable, ordered: before.ordered,
		}
		for _, t := range before.Topics {
			if topic, ok := b.image.TopicByID(t.ID); ok {
				t.Logs = b.logs(topic)
				t.Partitions = slices.Clone(t.Partitions)
				g.Topics = append(g.Topics, t)
			}
		}
		b.next.Groups = append(b.next.Groups, g)
	}
	slices.SortFunc(b.next.Groups, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
}

// logs returns the next sample's logs of a topic. They begin as a copy of the last sample's.
func (b *builder) logs(topic *controller.Topic) []Log {
	logs := b.next.logs[topic.ID]
	if logs == nil {
		logs = make([]Log, len(topic.Partitions))
		copy(logs, b.last.logs[topic.ID])
		b.next.logs[topic.ID] = logs
	}
	return logs
}

func (b *builder) group(from *groups.GroupOverview) Group {
	g := Group{Name: from.Group, Share: from.Type == "share", Membership: from.Membership}
	configs := b.image.Config(controller.GroupConfig, g.Name)
	g.Objective.Wait, g.Objective.Own = b.config.LagObjective(configs)
	g.ordered = g.Share && config.OrdersByKey(configs)
	before := b.last.Group(g.Name)
	if before != nil && before.Share != g.Share {
		before = nil
	}
	if before != nil {
		g.History = before.History
	}
	whole := wholeTopics(from, before)
	names := slices.Clone(whole)
	for i := range from.Topics {
		names = append(names, from.Topics[i].Topic)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		_, subscribed := slices.BinarySearch(g.Subscribed, name)
		_, isWhole := slices.BinarySearch(whole, name)
		topic, exists := b.image.Topic(name)
		if !exists {
			if subscribed {
				g.Missing = append(g.Missing, name)
			}
			continue
		}
		t := Topic{Name: name, ID: topic.ID, Logs: b.logs(topic), Whole: isWhole, Subscribed: subscribed}
		var positions []groups.Position
		if committed := offsetsOf(from, name); committed != nil && cmp.Or(committed.TopicID, topic.ID) == topic.ID {
			positions = committed.Partitions
			t.Subscribed = t.Subscribed || committed.Subscribed
		}
		if uncommitted := int64(len(t.Logs) - len(positions)); t.Whole && uncommitted > b.remaining {
			g.Unavailable = tooManyPartitions
			t.Whole = false
		} else if t.Whole {
			b.remaining -= uncommitted
		}
		b.addPartitions(&g, &t, before.Topic(name), positions)
		if len(t.Partitions) > 0 {
			g.Topics = append(g.Topics, t)
		}
	}
	assign(&g)
	return g
}

func offsetsOf(g *groups.GroupOverview, topic string) *groups.TopicPositions {
	if i, ok := slices.BinarySearchFunc(g.Topics, topic, func(t groups.TopicPositions, name string) int { return strings.Compare(t.Topic, name) }); ok {
		return &g.Topics[i]
	}
	return nil
}

// wholeTopics returns the sorted topics whose partitions count even without a committed offset. A subscription counts from the end of its
// first rebalance, when the members choose their positions. It lasts until the group is stable without it, or its offsets are deleted.
func wholeTopics(from *groups.GroupOverview, before *Group) []string {
	m := &from.Membership
	names := slices.Clone(m.Shared)
	for i := range m.Members {
		for _, a := range m.Members[i].Assigned {
			names = append(names, a.Topic)
		}
	}
	switch {
	case m.Stable:
		names = append(names, m.Subscribed...)
	case before != nil:
		for i := range before.Topics {
			if t := &before.Topics[i]; t.Whole && !before.Share && (t.Committed == 0 || offsetsOf(from, t.Name) != nil) {
				names = append(names, t.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// addPartitions continues the partitions of before, which may be nil, with the committed offsets.
func (b *builder) addPartitions(g *Group, t, before *Topic, positions []groups.Position) {
	var known []Partition
	if before != nil && before.ID == t.ID {
		known = before.Partitions
		t.Deleted = before.Deleted
		t.DeletedAt = before.DeletedAt
	}
	size := len(positions)
	if t.Whole {
		size = len(t.Logs)
	}
	t.Partitions = make([]Partition, size)
	for i := range t.Partitions {
		position := groups.Position{Partition: kafkaproto.PartitionID(i), Offset: kafkaproto.NoOffset}
		if len(positions) > 0 && (!t.Whole || positions[0].Partition == position.Partition) {
			position = positions[0]
			positions = positions[1:]
		}
		if int(position.Partition) >= len(t.Logs) { // the image is behind the coordinator's
			t.Partitions = t.Partitions[:i]
			return
		}
		for len(known) > 0 && known[0].ID < position.Partition {
			known = known[1:]
		}
		p := &t.Partitions[i]
		if len(known) > 0 && known[0].ID == position.Partition {
			*p = known[0]
		} else {
			*p = NewPartition(position.Partition)
		}
		p.Member = 0
		if !g.Share {
			g.Progress += p.Commit(b.next.At, position.Offset, 0, position.CommitTime)
		}
		if p.Committed >= 0 {
			t.Committed++
		}
	}
}

// assign sets the member of each partition.
func assign(g *Group) {
	for i := range g.Members {
		for _, a := range g.Members[i].Assigned {
			t := g.Topic(a.Topic)
			if t == nil || !t.Whole {
				continue
			}
			t.Subscribed = true
			for _, id := range a.Partitions {
				if id >= 0 && int(id) < len(t.Partitions) {
					t.Partitions[id].Member = int32(i + 1)
				}
			}
		}
	}
}
