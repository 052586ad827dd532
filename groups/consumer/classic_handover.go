package consumer

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// Errors of TakeOver, which prevent the upgrade of a classic group.
var (
	ErrMalformed      = errors.New("the embedded consumer protocol is malformed")
	ErrCustomAssignor = errors.New("an unsupported custom assignor is in use")
)

// TakeOver fills a new group with the members of a classic group. They keep their partitions, and the generation
// becomes the group epoch, the assignment epoch and every member epoch. It writes no records: see WriteAll. Kafka:
// ConsumerGroup.fromClassicGroup.
func (g *Group) TakeOver(generation int32, members []classic.Member) error {
	for _, m := range members {
		if len(m.Protocols) == 0 {
			return ErrMalformed
		}
		metadata := readSubscription(m.Protocols[0].Metadata)
		if metadata == nil {
			return ErrMalformed
		}
		target, err := g.readAssignment(m.Assignment)
		if err != nil {
			return err
		}
		x := &subscription{
			instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost, topics: epochs.SortedNames(metadata.Topics),
			rebalanceTimeout: int32(m.RebalanceTimeout.Milliseconds()), classic: newClassicMember(m.SessionTimeout, m.Protocols),
		}
		if metadata.Rack != nil && *metadata.Rack != "" {
			x.rack = metadata.Rack
		}
		id := strings.Clone(m.ID)
		g.setSubscription(id, x)
		g.setTarget(id, target, true)
		initial := current{epoch: generation, previous: generation}
		for _, t := range target {
			owned := topicAssignment{topic: t.Topic}
			for _, p := range t.Partitions {
				if g.owners[t.Topic][p] == nil { // a client-side assignor may assign a partition twice
					owned.add(p, generation)
				}
			}
			initial.assigned = initial.assigned.with(owned)
		}
		g.setCurrent(id, &initial, true)
	}
	g.epoch, g.targetEpoch, g.hash = generation, generation, g.topicsHash()
	return nil
}

// readAssignment decodes a classic member's assignment. It is empty for a member that has joined but not yet been
// assigned anything.
func (g *Group) readAssignment(data []byte) (ps assign.Partitions, err error) {
	if len(data) == 0 {
		return nil, nil
	}
	a := kmsg.NewConsumerMemberAssignment()
	if a.ReadFrom(data) != nil {
		return nil, ErrMalformed
	}
	if len(a.UserData) > 0 {
		return nil, ErrCustomAssignor
	}
	for _, t := range a.Topics {
		if topic, ok := g.cluster.Topics.Topic(t.Topic); ok && len(t.Partitions) > 0 {
			ps = append(ps, assign.TopicPartitions{Topic: topic.ID, Partitions: t.Partitions})
		}
	}
	ps.Sort()
	return ps, nil
}

// WriteAll writes all records of the group, and starts the sessions of its members. Kafka:
// ConsumerGroup.createConsumerGroupRecords.
func (g *Group) WriteAll(s *machine.Step) {
	for _, r := range g.Records() {
		s.Record(r)
	}
	for _, mb := range g.order {
		g.extendSession(s, mb)
	}
}

// Size returns the number of bytes that WriteAll writes.
func (g *Group) Size() int { return machine.SizeOf(g.Records()) }

// BecomesClassic reports whether the group should be downgraded: the migration policy allows it, all members use the
// classic protocol, and they fit into a classic group.
func (g *Group) BecomesClassic() bool {
	maxSize := g.cluster.ClassicMaxSize
	return g.cluster.Migration.Downgrade && len(g.order) > 0 && (maxSize <= 0 || len(g.order) <= maxSize) &&
		!slices.ContainsFunc(g.order, func(mb *member) bool { return mb.classic == nil })
}

// HandOver deletes the group, and returns its members for a classic group. The group epoch becomes the generation.
// stale is true if the members have not reached an up-to-date target assignment, so that the classic group must
// rebalance. Kafka: ClassicGroup.fromConsumerGroup.
func (g *Group) HandOver(s *machine.Step) (generation int32, members []classic.Member, stale bool) {
	for _, mb := range g.order {
		m := classic.Member{
			ID: mb.id, InstanceID: mb.instance, ClientID: mb.clientID, ClientHost: mb.clientHost, RebalanceTimeout: mb.rebalanceTime(),
			SessionTimeout: time.Duration(mb.classic.sessionTimeout) * time.Millisecond, Assignment: g.encodeAssignment(mb, mb.target),
		}
		for _, p := range mb.classic.protocols {
			m.Protocols = append(m.Protocols, classic.Protocol{Name: p.name, Metadata: p.metadata})
		}
		members = append(members, m)
	}
	stale = g.lostMembers || g.State() != "Stable"
	g.Delete(s)
	return g.epoch, members, stale
}
