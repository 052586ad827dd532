package classic

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// The methods that package groups requires of every group type, other than Replay, TimerFired and Subscribes.

// Type is the type as ListGroups has it.
func (g *membership) Type() string { return "classic" }

// State is the state as ListGroups has it.
func (g *membership) State() string { return g.state.String() }

// ProtocolType is what the members said; empty without members.
func (g *membership) ProtocolType() string { return g.protocolType }

// MemberCount is the number of members.
func (g *membership) MemberCount() int { return len(g.members) }

// Loaded is called when this node begins to lead. All members get new sessions. A group that is larger than the present limit rebalances,
// and the last members to join find no room.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.newSession(s, mb)
	}
	if g.o.MaxSize > 0 && len(g.members) > g.o.MaxSize {
		g.prepareRebalance(s, cause{text: "the group is larger than group.max.size"})
	}
}

// MayCommit tells whether the caller may commit offsets. Without members anybody may who names no generation. A member's commit extends its
// session.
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

// MayCommitInTransaction is MayCommit for offsets that are part of a transaction. Old producers say nothing of their group.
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

// MayFetch lets everybody read committed offsets.
func (g *membership) MayFetch(*string, int32) error { return nil }

// MayDeleteOffsets tells whether offsets may be deleted of topics that nobody is subscribed to.
func (g *membership) MayDeleteOffsets() error {
	if g.state != empty && !g.isConsumer() {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// MayDelete tells whether an admin may delete the group.
func (g *membership) MayDelete() error {
	if g.state != empty {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused tells whether the group has no members, and nobody who was given an id and may come back with it.
func (g *Group) Unused() bool { return g.state == empty && len(g.pending) == 0 }

// UnusedSince is the time since which an offset counts as unused, if it was committed at the given time; false while the group needs it.
// Subscribes must be asked, too.
func (g *Group) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	switch {
	case g.protocolType == "": // a simple consumer's, which has no other sign of life than its commits
		return committed, true
	case g.state == empty && g.stateAt != kafkaproto.NoTimestamp:
		return g.stateAt, true
	case g.state == empty:
		return committed, true
	}
	return committed, g.state == stable && g.isConsumer() && g.knowsTopics
}

// Delete writes what deletes the group's own record.
func (g *Group) Delete(s *machine.Step) {
	for id := range g.pending {
		g.dropPending(s, id)
	}
	s.Record(machine.Record{Key: g.key()})
}
