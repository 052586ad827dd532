package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// The methods that package groups requires of every group type, other than TimerFired.

// Type is the type as ListGroups has it.
func (g *membership) Type() string { return "streams" }

// ProtocolType is the same.
func (g *membership) ProtocolType() string { return "streams" }

// State is the state as ListGroups has it.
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
		if mb.state == unrevoked {
			g.beginRebalance(s, mb)
		}
	}
}

// MayCommit tells whether the caller may commit offsets. Without members anybody may who names no epoch. A member with an older epoch may commit those
// of tasks that it had then (KIP-1251): check refuses the others.
func (g *Group) MayCommit(_ *machine.Step, memberID string, _ *string, epoch int32, knowsEpochs bool) (check func(kafkaproto.TopicID, kafkaproto.PartitionID) error, err error) {
	if epoch < 0 && len(g.members) == 0 {
		return nil, nil
	}
	mb := g.members[memberID]
	switch {
	case mb == nil:
		return nil, g.unknown(memberID)
	case !knowsEpochs:
		return nil, kafkaproto.ErrUnsupportedVersion.With("OffsetCommit version 9 or above must be used by members using the streams group protocol")
	}
	return g.mayCommit(mb, epoch)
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
		since, ok := mb.since[assign.Task{Subtopology: subtopology, Partition: int32(partition)}]
		switch {
		case !ok:
			return stale("Task %s-%d is not assigned or pending revocation for member.", subtopology, partition)
		case epoch < since:
			return stale("Received member epoch %d is older than assignment epoch %d for task %s-%d.", epoch, since, subtopology, partition)
		}
		return nil
	}, nil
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
		return kafkaproto.ErrStaleMemberEpoch.With("The received member epoch %d does not match the expected member epoch %d.", epoch, mb.epoch)
	}
	return nil
}

// Subscribes tells whether members may use the topic's offsets.
func (g *membership) Subscribes(topic string) bool {
	_, ok := g.inputs[topic]
	return ok && len(g.members) > 0
}

// UnusedSince is the time since which an offset of a topic that is not read counts as unused, if it was committed at the given time.
func (g *membership) UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool) {
	return committed, true
}

// MayDeleteOffsets tells whether offsets may be deleted of topics that the topology does not read.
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

// Delete writes what deletes the group's own records. Kafka: StreamsGroup.createGroupTombstoneRecords.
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
	g.stopWaiting(s)
	s.Record(g.log.Tombstone(GroupKey))
	s.Record(g.log.Tombstone(topologyKey))
}

// Describe tells what the group is like now. Kafka: StreamsGroup.asDescribedGroup.
func (g *Group) Describe() DescribedGroup {
	out := DescribedGroup{State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Assignor: assignorName, Members: make([]DescribedMember, len(g.order))}
	if g.topology != nil {
		out.Topology = Topology{Epoch: g.topology.Epoch, Subtopologies: g.topology.inOrder()}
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
