package consumer

import (
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// leave removes a member that says so. A static one may say that it will be back: then its partitions wait for it until its session ends. Kafka:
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
		return nil, g.unknown(in.MemberID)
	}
	answer := &HeartbeatAnswer{MemberID: mb.id, Epoch: in.Epoch}
	if in.Epoch == epochs.Away && in.InstanceID != nil {
		mb.rebalance.Stop(s) // it has given up all
		g.writeCurrent(s, mb, mb.away())
		return answer, nil
	}
	g.remove(s, mb)
	return answer, nil
}

// away is a static member that will be back under another id. From then on its old id can't commit offsets.
func (mb *member) away() *current {
	x := mb.current
	x.epoch, x.revoking, x.assigned = epochs.Away, nil, make(holding, len(mb.assigned))
	for i, t := range mb.assigned {
		x.assigned[i] = held{topic: t.topic, partitions: t.partitions, epochs: make([]int32, len(t.epochs))}
	}
	return &x
}

// remove removes members. Their partitions are free, and the others get them with the group's next epoch. Kafka:
// GroupMetadataManager.consumerGroupFenceMembers.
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
		g.lostMembers = true // the classic group begins a rebalance
		return
	}
	// The epoch comes first: if there are so many members that the log loses the last records, the group makes another assignment all the same.
	g.writeEpoch(s, g.epoch+1, g.topicsHash())
	for _, r := range tombstones {
		s.Record(r)
	}
	if len(g.members) == 0 {
		g.writeTargetEpoch(s, g.epoch, 0) // there is nothing to assign
	}
	s.AllowParts()
}
