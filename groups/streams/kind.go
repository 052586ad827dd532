package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file has the methods that package groups requires of every group type, except TimerFired.

// Type returns the group type that ListGroups reports.
func (g *membership) Type() string { return "streams" }

// ProtocolType returns the protocol type that ListGroups reports.
func (g *membership) ProtocolType() string { return "streams" }

// State returns the state that ListGroups reports. It is derived from the epochs, and not stored.
func (g *membership) State() string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.topology == nil || g.topology.Epoch != g.validated:
		return "NotReady"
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
		if mb.state == unrevoked {
			g.startRevocationTimer(s, mb)
		}
	}
}

// MayCommit validates an OffsetCommit. An empty group accepts any commit without an epoch. A member may commit with an
// older epoch for the tasks that it has owned since that epoch (KIP-1251). In that case check is not nil, and the
// caller must call it for each partition.
func (g *Group) MayCommit(_ *machine.Step, memberID string, _ *string, epoch int32, knowsEpochs bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && len(g.members) == 0 {
		return nil, nil
	}
	mb := g.members[memberID]
	switch {
	case mb == nil:
		return nil, g.unknownMemberError(memberID)
	case !knowsEpochs:
		return nil, kafkaproto.ErrUnsupportedVersion.With("OffsetCommit version 9 or above must be used by members using the streams group protocol")
	}
	return g.mayCommit(mb, epoch)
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
	return g.mayCommit(mb, epoch)
}

func (g *Group) mayCommit(mb *member, epoch int32) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	stale := kafkaproto.ErrStaleMemberEpoch.With
	switch {
	case epoch == mb.epoch:
		return nil, nil
	case epoch > mb.epoch:
		return nil, stale("Received member epoch %d is newer than current member epoch %d.", epoch, mb.epoch)
	}
	return func(id kafkaproto.TopicID, partition kafkaproto.PartitionID) error {
		topic, _ := g.cluster.Topics.TopicByID(id)
		subtopology, ok := g.inputs[topic.Name]
		if !ok {
			return stale("Topic %s is not in the topology.", topic.Name)
		}
		since, ok := mb.assignedEpochs[assign.Task{Subtopology: subtopology, Partition: int32(partition)}]
		switch {
		case !ok:
			return stale("Task %s-%d is not assigned or pending revocation for member.", subtopology, partition)
		case epoch < since:
			return stale("Received member epoch %d is older than assignment epoch %d for task %s-%d.", epoch, since, subtopology, partition)
		}
		return nil
	}, nil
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
		return kafkaproto.ErrStaleMemberEpoch.With("The received member epoch %d does not match the expected member epoch %d.", epoch, mb.epoch)
	}
	return nil
}

// Subscribes reports whether the group has members, and its topology reads the topic.
func (g *membership) Subscribes(topic string) bool {
	_, ok := g.inputs[topic]
	return ok && len(g.members) > 0
}

// UnusedSince returns the commit time, from which retention is measured for topics that the group does not read.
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

// Delete writes the tombstones of the group's own records. Kafka: StreamsGroup.createGroupTombstoneRecords.
func (g *Group) Delete(s *machine.Step) {
	for _, version := range []int16{currentKey, targetMemberKey} {
		for _, mb := range g.order {
			s.Record(g.log.Tombstone(version, mb.id))
		}
	}
	s.Record(g.log.Tombstone(targetKey))
	for _, mb := range g.order {
		s.Record(g.log.Tombstone(descriptionKey, mb.id))
		mb.stopTimers(s)
	}
	g.cancelInitialDelay(s)
	s.Record(g.log.Tombstone(GroupKey))
	s.Record(g.log.Tombstone(topologyKey))
}

// Describe returns the current state of the group. Kafka: StreamsGroup.asDescribedGroup.
func (g *Group) Describe() DescribedGroup {
	out := DescribedGroup{State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Assignor: assignorName, Members: make([]DescribedMember, len(g.order))}
	if g.topology != nil {
		out.Topology = Topology{Epoch: g.topology.Epoch, Subtopologies: g.topology.sortedSubtopologies()}
	}
	if c := g.configuration; c != nil && c.problem == nil {
		out.Topology.Subtopologies = c.subtopologies
	}
	for i, mb := range g.order {
		out.Members[i] = DescribedMember{
			MemberID: mb.id, InstanceID: mb.instance, Rack: mb.rack, Epoch: mb.epoch, ClientID: mb.clientID, ClientHost: mb.clientHost,
			TopologyEpoch: mb.topologyEpoch, Process: mb.process, Endpoint: mb.endpoint, Tags: mb.tags, Assigned: mb.assigned, Target: mb.target,
			Offsets: mb.offsets, Ends: mb.ends,
		}
	}
	return out
}
