package classic

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file has the methods that package groups requires of every group type, except Replay, TimerFired and Subscribes.

// Type returns the group type that ListGroups reports.
func (g *membership) Type() string { return "classic" }

// State returns the state that ListGroups reports.
func (g *membership) State() string { return g.state.String() }

// ProtocolType returns the protocol type of the group's current or last members. It is empty for a simple group.
func (g *membership) ProtocolType() string { return g.protocolType }

// MemberCount returns the number of members.
func (g *membership) MemberCount() int { return len(g.members) }

// Loaded starts new sessions for all members when this node becomes the coordinator. A group that exceeds the current
// group.max.size rebalances, which rejects the last members to rejoin.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.newSession(s, mb)
	}
	if g.o.MaxSize > 0 && len(g.members) > g.o.MaxSize {
		g.prepareRebalance(s, rebalanceReason{text: "the group is larger than group.max.size"})
	}
}

// MayCommit validates an OffsetCommit, and extends the member's session. An empty group accepts any commit without a
// generation. Kafka: ClassicGroup.validateOffsetCommit.
//
// Commits are accepted during the join phase, because members commit their progress before they rejoin. They are
// rejected during the sync phase, when members know the new generation but not yet their partitions.
func (g *Group) MayCommit(s *machine.Step, memberID string, instance *string, generation int32, _ bool) (func(kafkaproto.TopicID, kafkaproto.PartitionID) error, error) {
	switch {
	case generation < 0 && g.state == empty:
		return nil, nil
	case generation < 0 && memberID == "" && instance == nil:
		return nil, kafkaproto.ErrUnknownMemberID
	}
	mb, err := g.validate(memberID, instance)
	switch {
	case err != nil:
		return nil, err
	case generation != g.generation:
		return nil, kafkaproto.ErrIllegalGeneration
	case g.state == completingRebalance:
		return nil, kafkaproto.ErrRebalanceInProgress
	}
	g.newSession(s, mb)
	return nil, nil
}

// MayCommitInTransaction validates a TxnOffsetCommit. Producers that predate KIP-447 send no member ID or generation,
// and are not validated. Unlike MayCommit, it accepts commits during the sync phase, and does not extend the session.
func (g *Group) MayCommitInTransaction(memberID string, instance *string, generation int32) (func(kafkaproto.TopicID, kafkaproto.PartitionID) error, error) {
	if generation < 0 && (g.state == empty || memberID == "" && instance == nil) {
		return nil, nil
	}
	if _, err := g.validate(memberID, instance); err != nil {
		return nil, err
	}
	if generation != g.generation {
		return nil, kafkaproto.ErrIllegalGeneration
	}
	return nil, nil
}

// MayFetch allows every OffsetFetch.
func (g *membership) MayFetch(*string, int32) error { return nil }

// MayDeleteOffsets returns NON_EMPTY_GROUP if the group has members that are not consumers, because their subscriptions
// are unknown.
func (g *membership) MayDeleteOffsets() error {
	if g.state != empty && !g.isConsumer() {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// MayDelete returns NON_EMPTY_GROUP unless the group is Empty.
func (g *membership) MayDelete() error {
	if g.state != empty {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused reports whether the group is Empty and has no pending members.
func (g *Group) Unused() bool { return g.state == empty && len(g.pending) == 0 }

// UnusedSince returns the time at which the retention period begins for an offset with the given commit time (KIP-211).
// ok is false if the group's offsets cannot expire in its current state. The caller must also check Subscribes.
func (g *Group) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	switch {
	case g.protocolType == "": // commits are a simple consumer's only activity
		return committed, true
	case g.state == empty && g.stateTimestamp != kafkaproto.NoTimestamp:
		return g.stateTimestamp, true
	case g.state == empty:
		return committed, true
	}
	return committed, g.state == stable && g.isConsumer() && g.subscriptionsKnown
}

// Delete drops the pending members, and writes the tombstone of the group metadata record.
func (g *Group) Delete(s *machine.Step) {
	for id := range g.pending {
		g.dropPending(s, id)
	}
	s.Record(machine.Record{Key: g.key()})
}
