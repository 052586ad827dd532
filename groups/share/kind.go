package share

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// The methods that package groups requires of every group type, other than TimerFired.

// Type is the type as ListGroups has it.
func (g *membership) Type() string { return "share" }

// ProtocolType is the same.
func (g *membership) ProtocolType() string { return "share" }

// State is the state as ListGroups has it.
func (g *membership) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}

// MemberCount is the number of members.
func (g *membership) MemberCount() int { return len(g.members) }

// Replay applies a record of the log. Those that a step has just written were applied by it.
func (g *Group) Replay(_ int64, r machine.Record, live bool) error {
	if live {
		return nil
	}
	return g.replay(r)
}

// Loaded is called when this node begins to lead. All members get new sessions. What share coordinators were being told is sent again.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.extendSession(s, mb)
	}
	g.initialize(s)
}

func (g *membership) notForConsumers() error {
	return kafkaproto.ErrGroupIDNotFound.With("Group %s is not a consumer group.", g.id)
}

// MayCommit refuses all: members acknowledge records, and don't commit offsets.
func (g *membership) MayCommit(*machine.Step, string, *string, int32, bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	return nil, g.notForConsumers()
}

// MayCommitInTransaction refuses all.
func (g *membership) MayCommitInTransaction(string, *string, int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	return nil, g.notForConsumers()
}

// MayFetch lets everybody see that there are no committed offsets.
func (g *membership) MayFetch(*string, int32) error { return nil }

// Subscribes tells whether members are subscribed to the topic.
func (g *membership) Subscribes(topic string) bool { return g.subscribers[topic] > 0 }

// UnusedSince is about committed offsets, of which there are none.
func (g *membership) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	return committed, false
}

// MayDeleteOffsets refuses to delete committed offsets.
func (g *membership) MayDeleteOffsets() error { return g.notForConsumers() }

// MayDelete tells whether an admin may delete the group.
func (g *membership) MayDelete() error {
	if len(g.members) > 0 {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused is false: a share group stays until an admin deletes it, and never becomes one of another kind.
func (g *membership) Unused() bool { return false }

// Delete writes what deletes the group's own records. Kafka: ShareGroup.createGroupTombstoneRecords.
func (g *Group) Delete(s *machine.Step) {
	g.deleted = true
	for _, version := range []int16{currentKey, targetMemberKey} {
		for _, mb := range g.order {
			s.Record(g.log.Tombstone(version, mb.id))
		}
	}
	s.Record(g.log.Tombstone(targetKey))
	for _, mb := range g.order {
		s.Record(g.log.Tombstone(subscriptionKey, mb.id))
		mb.session.Stop(s)
	}
	if !g.retryAt.IsZero() {
		s.Timer(retryTimer+g.id, time.Time{})
	}
	s.Record(g.log.Tombstone(statesKey))
	s.Record(g.log.Tombstone(GroupKey))
}

// Describe tells what the group is like now. Kafka: ShareGroup.asDescribedGroup.
func (g *Group) Describe() DescribedGroup {
	out := DescribedGroup{State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Assignor: assignorName, Members: make([]DescribedMember, len(g.order))}
	for i, mb := range g.order {
		out.Members[i] = DescribedMember{
			MemberID: mb.id, Rack: mb.rack, Epoch: mb.epoch, ClientID: mb.clientID, ClientHost: mb.clientHost, Topics: mb.topics,
		}
		for _, t := range mb.assigned {
			if topic, ok := g.cluster.Topics.TopicByID(t.Topic); ok {
				out.Members[i].Assigned = append(out.Members[i].Assigned, NamedPartitions{topic.Name, t})
			}
		}
	}
	return out
}

// Partitions are those with a place where the group stands.
func (g *Group) Partitions() []NamedPartitions {
	out := []NamedPartitions{}
	for _, t := range g.states.ready {
		if topic, ok := g.cluster.Topics.TopicByID(t.id); ok {
			n := NamedPartitions{Name: topic.Name}
			n.Topic, n.Partitions = t.id, t.partitions
			out = append(out, n)
		}
	}
	return out
}
