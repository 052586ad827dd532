package consumer

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
)

// updateTarget computes a target assignment if the group epoch is ahead of the assignment epoch. Assignments are at
// least the assignment interval apart, so that a burst of joining members does not move partitions for each of them
// (KIP-1263). Kafka: GroupMetadataManager.maybeUpdateTargetAssignment.
//
// Only members whose target changes get a record, and the assignment epoch is written last. If a crash loses some of
// the records, the group still has the old assignment epoch, and computes the target again.
func (g *Group) updateTarget(s *machine.Step) {
	if g.targetEpoch >= g.epoch || epochs.Pause(s.Now, g.targetAt, g.times().AssignmentInterval) > 0 {
		return
	}
	if s.Size() > s.BatchBytes/2 {
		return // the step holds the upgrade of a large group, which must fit one batch; the next heartbeat assigns
	}
	all, members := g.assignorInput()
	assignor, ok := assign.ByName(g.preferredAssignor())
	if !ok {
		assignor = assign.Uniform // no assignors are configured
	}
	for i, target := range assignor(all, members) {
		if mb := g.order[i]; !mb.hasTarget || !target.Equal(mb.target) {
			g.writeTarget(s, mb, target)
		}
	}
	g.writeTargetEpoch(s, g.epoch, s.Now.UnixMilli())
}

// assignorInput returns the arguments of an assignor: the subscribed topics, and the members in the order of g.order.
func (g *Group) assignorInput() ([]assign.Topic, []assign.Member) {
	var all []topics.Topic
	for name := range g.subscribers {
		if t, ok := g.cluster.Topics.Topic(name); ok {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b topics.Topic) int { return assign.Compare(a.ID, b.ID) })
	index := make(map[string]int32, len(all))
	out := make([]assign.Topic, len(all))
	for i, t := range all {
		index[t.Name], out[i] = int32(i), assign.Topic{ID: t.ID, Partitions: t.Partitions}
	}
	members := make([]assign.Member, len(g.order))
	for i, mb := range g.order {
		members[i] = assign.Member{ID: mb.id, Instance: mb.instance, Has: mb.target}
		if i > 0 && slices.Equal(mb.topics, g.order[i-1].topics) && mb.pattern == g.order[i-1].pattern {
			members[i].Topics = members[i-1].Topics // most members have the same subscription
			continue
		}
		members[i].Topics = g.topicIndexes(mb, index)
	}
	return out, members
}

func (g *membership) topicIndexes(mb *member, index map[string]int32) (out []int32) {
	add := func(names []string) {
		for _, name := range names {
			if i, ok := index[name]; ok {
				out = append(out, i)
			}
		}
	}
	add(mb.topics)
	if p := g.patterns[mb.pattern]; p != nil && p.matches != nil {
		add(p.matches.topics)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// topicsHash returns the metadata hash of the subscribed topics, which covers their partition counts and racks.
func (g *Group) topicsHash() uint64 {
	return topics.HashOf(g.cluster.Topics, slices.Sorted(maps.Keys(g.subscribers)))
}

// preferredAssignor returns the assignor that the most members request. In a tie, the one that is configured first
// wins.
func (g *Group) preferredAssignor() string {
	var votes map[string]int
	for _, mb := range g.order {
		if mb.assignor != nil {
			if votes == nil {
				votes = map[string]int{}
			}
			votes[*mb.assignor]++
		}
	}
	best := ""
	for i, name := range g.cluster.Assignors {
		if i == 0 || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}
