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

// Why the members of a classic group can't be taken over.
var (
	ErrMalformed      = errors.New("the embedded consumer protocol is malformed")
	ErrCustomAssignor = errors.New("an unsupported custom assignor is in use")
)

// TakeOver fills a new group with the members of a classic one. They keep their partitions, and their generation is the epoch of all. Nothing is written:
// see WriteAll. Kafka: ConsumerGroup.fromClassicGroup.
func (g *Group) TakeOver(generation int32, members []classic.Member) error {
	for _, m := range members {
		if len(m.Protocols) == 0 {
			return ErrMalformed
		}
		said := readSubscription(m.Protocols[0].Metadata)
		if said == nil {
			return ErrMalformed
		}
		target, err := g.readAssignment(m.Assignment)
		if err != nil {
			return err
		}
		x := &subscription{
			instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost, topics: epochs.SortedNames(said.Topics),
			rebalanceTimeout: int32(m.RebalanceTimeout.Milliseconds()), classic: newClassicMember(m.SessionTimeout, m.Protocols),
		}
		if said.Rack != nil && *said.Rack != "" {
			x.rack = said.Rack
		}
		id := strings.Clone(m.ID)
		g.setSubscription(id, x)
		g.setTarget(id, target, true)
		now := current{epoch: generation, previous: generation}
		for _, t := range target {
			has := held{topic: t.Topic}
			for _, p := range t.Partitions {
				if g.owners[t.Topic][p] == nil { // a client's assignor may give a partition to two
					has.add(p, generation)
				}
			}
			now.assigned = now.assigned.with(has)
		}
		g.setCurrent(id, &now, true)
	}
	g.epoch, g.targetEpoch, g.hash = generation, generation, g.topicsHash()
	return nil
}

// readAssignment reads what the leader of a classic group gave to a member. One that has only joined has nothing.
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

// WriteAll writes all that there is of the group, and begins the sessions of its members. Kafka: ConsumerGroup.createConsumerGroupRecords.
func (g *Group) WriteAll(s *machine.Step) {
	for _, r := range g.Records() {
		s.Record(r)
	}
	for _, mb := range g.order {
		g.extendSession(s, mb)
	}
}

// Size is how many bytes WriteAll writes.
func (g *Group) Size() int { return machine.SizeOf(g.Records()) }

// BecomesClassic tells whether the group is to be a classic one, because all its members speak the classic protocol.
func (g *Group) BecomesClassic() bool {
	most := g.cluster.ClassicMaxSize
	return g.cluster.Migration.Downgrade && len(g.order) > 0 && (most <= 0 || len(g.order) <= most) &&
		!slices.ContainsFunc(g.order, func(mb *member) bool { return mb.classic == nil })
}

// HandOver ends the group, of which a classic one takes the members. The generation is the group's epoch; stale tells that the members don't have what it
// gives them yet. Kafka: ClassicGroup.fromConsumerGroup.
func (g *Group) HandOver(s *machine.Step) (generation int32, members []classic.Member, stale bool) {
	for _, mb := range g.order {
		m := classic.Member{
			ID: mb.id, InstanceID: mb.instance, ClientID: mb.clientID, ClientHost: mb.clientHost, RebalanceTimeout: mb.rebalanceTime(),
			SessionTimeout: time.Duration(mb.classic.sessionTimeout) * time.Millisecond, Assignment: g.writtenAssignment(mb, mb.target),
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
