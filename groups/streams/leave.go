package streams

import (
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// leave removes a member that says so. A static one may say that it will be back: then its tasks wait for it until its session ends. Kafka:
// GroupMetadataManager.streamsGroupLeave.
func (g *Group) leave(s *machine.Step, in *Heartbeat) (any, error) {
	mb := g.members[in.MemberID]
	if in.InstanceID != nil {
		var err error
		if mb, err = g.findStatic(in); err != nil {
			return nil, err
		}
	}
	if mb == nil {
		return nil, g.unknown(in.MemberID)
	}
	if in.ShutDown && g.shutDownBy == "" {
		g.shutDownBy = mb.id
	}
	answer := &HeartbeatAnswer{MemberID: mb.id, Epoch: in.Epoch}
	if in.Epoch == epochs.Away {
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
	x.epoch, x.revoking, x.since = epochs.Away, Tasks{}, map[assign.Task]int32{}
	for _, t := range x.assigned.Active {
		x.since[t] = 0
	}
	return &x
}

// remove removes a member. Its tasks are free, and the others get them with the group's next epoch. Kafka: GroupMetadataManager.streamsGroupFenceMember.
func (g *Group) remove(s *machine.Step, mb *member) {
	g.writeRemoval(s, mb)
	next := g.groupEpoch
	next.epoch++
	g.writeEpoch(s, next)
	if len(g.members) == 0 {
		g.writeTargetEpoch(s, g.epoch, 0) // there is nothing to assign
		g.shutDownBy = ""
		g.stopWaiting(s)
	}
}

// stopWaiting ends the time in which a new group waits for more members.
func (g *Group) stopWaiting(s *machine.Step) {
	if !g.beginAt.IsZero() {
		s.Timer(beginTimer+g.id, time.Time{})
		g.beginAt = time.Time{}
	}
}
