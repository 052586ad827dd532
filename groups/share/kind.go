package share

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file has the methods that package groups requires of every group type, except TimerFired.

// Type returns the group type that ListGroups reports.
func (g *membership) Type() string { return "share" }

// ProtocolType returns the protocol type that ListGroups reports.
func (g *membership) ProtocolType() string { return "share" }

// State returns the state that ListGroups reports.
func (g *membership) State() string {
	if len(g.members) == 0 {
		return "Empty"
	}
	return "Stable"
}

// MemberCount returns the number of members.
func (g *membership) MemberCount() int { return len(g.members) }

// Replay applies a record while the log is being loaded. It ignores live records, which the step that wrote them has
// already applied.
func (g *Group) Replay(_ int64, r machine.Record, live bool) error {
	if live {
		return nil
	}
	return g.replay(r)
}

// Loaded restarts all sessions when this node becomes the coordinator, and resends unfinished initializations.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.extendSession(s, mb)
	}
	g.initialize(s)
}

func (g *membership) notConsumerGroupError() error {
	return kafkaproto.ErrGroupIDNotFound.With("Group %s is not a consumer group.", g.id)
}

// MayCommit rejects every OffsetCommit. Members of a share group acknowledge records instead of committing offsets.
func (g *membership) MayCommit(*machine.Step, string, *string, int32, bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	return nil, g.notConsumerGroupError()
}

// MayCommitInTransaction rejects every TxnOffsetCommit.
func (g *membership) MayCommitInTransaction(string, *string, int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	return nil, g.notConsumerGroupError()
}

// MayFetch allows every OffsetFetch, which finds no committed offsets.
func (g *membership) MayFetch(*string, int32) error { return nil }

// Subscribes reports whether a member is subscribed to the topic.
func (g *membership) Subscribes(topic string) bool { return g.subscribers[topic] > 0 }

// UnusedSince returns false, because a share group has no committed offsets that could expire.
func (g *membership) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	return committed, false
}

// MayDeleteOffsets rejects every OffsetDelete.
func (g *membership) MayDeleteOffsets() error { return g.notConsumerGroupError() }

// MayDelete returns NON_EMPTY_GROUP if the group has members.
func (g *membership) MayDelete() error {
	if len(g.members) > 0 {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused returns false, because a share group neither expires nor changes its type. It exists until it is deleted.
func (g *membership) Unused() bool { return false }

// Delete writes the tombstones of the group's own records. Kafka: ShareGroup.createGroupTombstoneRecords.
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

// Describe returns the current state of the group. Kafka: ShareGroup.asDescribedGroup.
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

// Partitions returns the initialized partitions of existing topics.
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
