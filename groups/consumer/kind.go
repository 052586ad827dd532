package consumer

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file has the methods that package groups requires of every group type, except TimerFired.

// Type returns the group type that ListGroups reports.
func (g *membership) Type() string { return "consumer" }

// ProtocolType returns the protocol type that classic consumers use.
func (g *membership) ProtocolType() string { return "consumer" }

// State returns the state that ListGroups reports. It is derived from the epochs, and not stored.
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

// Loaded restarts all sessions and revocation timeouts when this node becomes the coordinator.
func (g *Group) Loaded(s *machine.Step) {
	for _, mb := range g.order {
		g.extendSession(s, mb)
		if mb.state == unrevoked && mb.classic == nil {
			g.extend(s, &mb.rebalance, rebalanceTimer, mb, mb.rebalanceTime())
		}
	}
}

// MayCommit validates an OffsetCommit. An empty group accepts any commit without an epoch. If check is not nil, the
// caller must also call it for each partition (KIP-1251). Kafka: ConsumerGroup.validateOffsetCommit.
func (g *Group) MayCommit(_ *machine.Step, memberID string, instance *string, epoch int32, knowsEpochs bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && len(g.members) == 0 {
		return nil, nil
	}
	mb := g.members[memberID]
	switch {
	case mb == nil:
		return nil, g.unknownMemberError(memberID)
	case mb.classic == nil && !knowsEpochs:
		return nil, kafkaproto.ErrUnsupportedVersion.With("OffsetCommit version 9 or above must be used by members using the consumer group protocol")
	}
	return mb.mayCommit(epoch)
}

// MayCommitInTransaction is MayCommit for a TxnOffsetCommit. A request without a member ID, instance ID or epoch is not
// validated.
func (g *Group) MayCommitInTransaction(memberID string, instance *string, epoch int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && (len(g.members) == 0 || memberID == "" && instance == nil) {
		return nil, nil
	}
	mb := g.members[memberID]
	if mb == nil {
		return nil, g.unknownMemberError(memberID)
	}
	return mb.mayCommit(epoch)
}

// mayCommit validates the epoch of a commit from this member.
//
// A commit races with the member's heartbeats, so it may carry an epoch that has just been superseded. Rejecting every
// older epoch would fail harmless commits, and abort their transactions. An older epoch is therefore accepted for a
// partition that the member has owned without interruption since that epoch (KIP-1251), including one that is pending
// revocation.
//
// For example, a member at epoch 7 received partition 0 in epoch 3, and partition 1 in epoch 7. A commit with epoch 5
// is valid for partition 0. It is stale for partition 1, where it could overwrite the progress of a member that owned
// the partition in between.
func (mb *member) mayCommit(epoch int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	switch {
	case epoch == mb.epoch:
		return nil, nil
	case epoch > mb.epoch:
		return nil, mb.staleEpochError("Received member epoch %d is newer than current member epoch %d.", epoch, mb.epoch)
	}
	return func(topic kafkaproto.TopicID, partition kafkaproto.PartitionID) error {
		since, ok := mb.assigned.epochOf(topic, int32(partition))
		if !ok {
			since, ok = mb.revoking.epochOf(topic, int32(partition))
		}
		switch {
		case !ok:
			return mb.staleEpochError("Partition %d is not assigned or pending revocation for member.", partition)
		case epoch < since:
			return mb.staleEpochError("Received member epoch %d is older than assignment epoch %d for partition %d.", epoch, since, partition)
		}
		return nil
	}, nil
}

// staleEpochError returns STALE_MEMBER_EPOCH, or ILLEGAL_GENERATION for a classic member, which knows its epoch as the
// generation.
func (mb *member) staleEpochError(text string, args ...any) error {
	if mb.classic != nil {
		return kafkaproto.ErrIllegalGeneration.With(text, args...)
	}
	return kafkaproto.ErrStaleMemberEpoch.With(text, args...)
}

// MayFetch validates an OffsetFetch. A request without a member ID and epoch, as from an admin client, is always
// allowed.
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
		return g.unknownMemberError(id)
	case mb.epoch != epoch:
		return mb.staleEpochError("The received member epoch %d does not match the expected member epoch %d.", epoch, mb.epoch)
	}
	return nil
}

// Subscribes reports whether a member is subscribed to the topic, by name or by pattern.
func (g *membership) Subscribes(topic string) bool { return g.subscribers[topic] > 0 }

// UnusedSince returns the commit time, from which retention is measured for topics without subscribers.
func (g *membership) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	return committed, true
}

// MayDeleteOffsets allows every OffsetDelete. The caller checks each topic with Subscribes.
func (g *membership) MayDeleteOffsets() error { return nil }

// MayDelete returns NON_EMPTY_GROUP if the group has members.
func (g *membership) MayDelete() error {
	if len(g.members) > 0 {
		return kafkaproto.ErrNonEmptyGroup
	}
	return nil
}

// Unused reports whether the group has no members.
func (g *membership) Unused() bool { return len(g.members) == 0 }

// Delete writes the tombstones of the group's own records. The group has members only if it is being downgraded. Kafka:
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
