package consumer

import (
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// leave handles a heartbeat with a negative epoch. With epoch -2, a static member leaves temporarily, and its
// partitions stay reserved until its session expires. Otherwise the member is removed. Kafka:
// GroupMetadataManager.consumerGroupLeave.
func (g *Group) leave(s *machine.Step, in *Heartbeat) (any, error) {
	mb := g.members[in.MemberID]
	if in.InstanceID != nil {
		var err error
		if mb, err = g.validateStatic(in); err != nil {
			return nil, err
		}
	}
	if mb == nil {
		return nil, g.unknownMemberError(in.MemberID)
	}
	g.noteDeparture(s, mb, diagnosis.Left, "")
	resp := &HeartbeatResponse{MemberID: mb.id, Epoch: in.Epoch}
	if in.Epoch == epochs.Away && in.InstanceID != nil {
		mb.rebalance.Stop(s) // it has revoked all partitions
		g.writeCurrent(s, mb, mb.temporarilyLeft())
		return resp, nil
	}
	g.remove(s, mb)
	return resp, nil
}

// temporarilyLeft returns the state of a static member that will rejoin with a new member ID. Its epoch of -2 fences
// commits with the old ID. The assignment epochs are reset to 0, the epoch with which its replacement starts.
func (mb *member) temporarilyLeft() *current {
	x := mb.current
	x.epoch, x.revoking, x.assigned = epochs.Away, nil, make(assignment, len(mb.assigned))
	for i, t := range mb.assigned {
		x.assigned[i] = topicAssignment{topic: t.topic, partitions: t.partitions, epochs: make([]int32, len(t.epochs))}
	}
	return &x
}

// remove fences members, which frees their partitions immediately. It bumps the group epoch, so that the next target
// assignment distributes them. Kafka: GroupMetadataManager.consumerGroupFenceMembers.
func (g *Group) remove(s *machine.Step, members ...*member) {
	if len(members) == 0 {
		return
	}
	var tombstones []machine.Record
	for _, mb := range members {
		mb.stopTimers(s)
		tombstones = append(tombstones, g.memberTombstones(mb)...)
		text := mb.subscription.pattern
		g.removeMember(mb.id)
		if p := g.patterns[text]; p != nil && p.members <= 0 && p.matches != nil {
			tombstones = append(tombstones, g.log.Tombstone(patternKey, text))
			g.setMatches(text, nil, false)
		}
	}
	if g.BecomesClassic() {
		for _, r := range tombstones {
			s.Record(r)
		}
		g.lostMembers = true // makes the classic group rebalance
		return
	}
	// The epoch is written first. If the tombstones need several batches and a crash loses the last ones, the group
	// still computes a new assignment.
	g.writeEpoch(s, g.epoch+1, g.topicsHash())
	for _, r := range tombstones {
		s.Record(r)
	}
	if len(g.members) == 0 {
		g.writeTargetEpoch(s, g.epoch, 0) // there is nothing to assign
	}
	s.AllowParts()
}
