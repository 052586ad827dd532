package consumer

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// The methods that package groups requires of every group type, other than TimerFired.

// Type is the type as ListGroups has it.
func (g *membership) Type() string { return "consumer" }

// ProtocolType is what classic members would say.
func (g *membership) ProtocolType() string { return "consumer" }

// State is the state as ListGroups has it.
func (g *membership) State() string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.epoch > g.targetEpoch:
		return "Assigning"
	case slices.ContainsFunc(g.order, func(mb *member) bool { return !mb.isReconciledTo(g.targetEpoch) }):
		return "Reconciling"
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

// Loaded is called when this node begins to lead. All members get new sessions.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.extendSession(s, mb)
		if mb.state == unrevoked && mb.classic == nil {
			g.extend(s, &mb.rebalance, rebalanceTimer, mb, mb.rebalanceTime())
		}
	}
}

// MayCommit tells whether the caller may commit offsets. Without members anybody may who names no epoch. A member with an older epoch may commit those
// of partitions that it had then (KIP-1251): check refuses the others.
func (g *Group) MayCommit(_ *machine.Step, memberID string, instance *string, epoch int32, knowsEpochs bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && len(g.members) == 0 {
		return nil, nil
	}
	mb := g.members[memberID]
	switch {
	case mb == nil:
		return nil, g.unknown(memberID)
	case mb.classic == nil && !knowsEpochs:
		return nil, kafkaproto.ErrUnsupportedVersion.With("OffsetCommit version 9 or above must be used by members using the consumer group protocol")
	}
	return mb.mayCommit(epoch)
}

// MayCommitInTransaction is MayCommit for offsets that are part of a transaction. Producers need not say anything of their group.
func (g *Group) MayCommitInTransaction(memberID string, instance *string, epoch int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && (len(g.members) == 0 || memberID == "" && instance == nil) {
		return nil, nil
	}
	mb := g.members[memberID]
	if mb == nil {
		return nil, g.unknown(memberID)
	}
	return mb.mayCommit(epoch)
}

func (mb *member) mayCommit(epoch int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	switch {
	case epoch == mb.epoch:
		return nil, nil
	case epoch > mb.epoch:
		return nil, mb.stale("Received member epoch %d is newer than current member epoch %d.", epoch, mb.epoch)
	}
	return func(topic kafkaproto.TopicID, partition kafkaproto.PartitionID) error {
		since, ok := mb.assigned.epochOf(topic, int32(partition))
		if !ok {
			since, ok = mb.revoking.epochOf(topic, int32(partition))
		}
		switch {
		case !ok:
			return mb.stale("Partition %d is not assigned or pending revocation for member.", partition)
		case epoch < since:
			return mb.stale("Received member epoch %d is older than assignment epoch %d for partition %d.", epoch, since, partition)
		}
		return nil
	}, nil
}

// stale is the error for a member with another epoch. Classic members know epochs as generations.
func (mb *member) stale(text string, args ...any) error {
	if mb.classic != nil {
		return kafkaproto.ErrIllegalGeneration.With(text, args...)
	}
	return kafkaproto.ErrStaleMemberEpoch.With(text, args...)
}

// MayFetch tells whether the caller may read committed offsets. Who names no member may.
func (g *membership) MayFetch(memberID *string, epoch int32) error {
	if memberID == nil && epoch < 0 {
		return nil
	}
	id := ""
	if memberID != nil {
		id = *memberID
	}
	mb := g.members[id]
	switch {
	case mb == nil:
		return g.unknown(id)
	case mb.epoch != epoch:
		return mb.stale("The received member epoch %d does not match the expected member epoch %d.", epoch, mb.epoch)
	}
	return nil
}

// Subscribes tells whether members may use the topic's offsets.
func (g *membership) Subscribes(topic string) bool { return g.subscribers[topic] > 0 }

// UnusedSince is the time since which an offset of a topic without subscribers counts as unused, if it was committed at the given time.
func (g *membership) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	return committed, true
}

// MayDeleteOffsets tells whether offsets may be deleted of topics that nobody is subscribed to.
func (g *membership) MayDeleteOffsets() error { return nil }

// MayDelete tells whether an admin may delete the group.
func (g *membership) MayDelete() error {
	if len(g.members) > 0 {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused tells whether the group has no members.
func (g *membership) Unused() bool { return len(g.members) == 0 }

// Delete writes what deletes the group's own records. There may be members: then the group is about to become a classic one. Kafka:
// ConsumerGroup.createGroupTombstoneRecords.
func (g *Group) Delete(s *machine.Step) {
	for _, version := range []int16{currentKey, targetMemberKey} {
		for _, mb := range g.order {
			s.Record(g.log.Tombstone(version, mb.id))
		}
	}
	s.Record(g.log.Tombstone(targetKey))
	for _, mb := range g.order {
		s.Record(g.log.Tombstone(subscriptionKey, mb.id))
		mb.stopTimers(s)
	}
	for _, text := range slices.Sorted(maps.Keys(g.patterns)) {
		if g.patterns[text].matches != nil {
			s.Record(g.log.Tombstone(patternKey, text))
		}
	}
	s.Record(g.log.Tombstone(partitionMetadataKey))
	s.Record(g.log.Tombstone(GroupKey))
	if g.search != nil {
		g.search = nil
	}
}
