package streams

import (
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// leave handles a heartbeat with a negative epoch. With epoch -2, a static member leaves temporarily, and its tasks
// stay reserved until its session expires. Otherwise the member is removed. Kafka:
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
		return nil, g.unknownMemberError(in.MemberID)
	}
	if in.ShutDown && g.shutDownBy == "" {
		g.shutDownBy = mb.id
	}
	g.noteDeparture(s, mb, diagnosis.Left)
	resp := &HeartbeatResponse{MemberID: mb.id, Epoch: in.Epoch}
	if in.Epoch == epochs.Away {
		mb.rebalance.Stop(s) // it has revoked all tasks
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
	x.epoch, x.revoking, x.assignedEpochs = epochs.Away, Tasks{}, map[assign.Task]int32{}
	for _, t := range x.assigned.Active {
		x.assignedEpochs[t] = 0
	}
	return &x
}

// remove fences a member, which frees its tasks immediately. It bumps the group epoch, so that the next target
// assignment distributes them. Kafka: GroupMetadataManager.streamsGroupFenceMember.
func (g *Group) remove(s *machine.Step, mb *member) {
	g.writeRemoval(s, mb)
	next := g.groupEpoch
	next.epoch++
	g.writeEpoch(s, next)
	if len(g.members) == 0 {
		g.writeTargetEpoch(s, g.epoch, 0) // there is nothing to assign
		g.shutDownBy = ""
		g.cancelInitialDelay(s)
	}
}

// cancelInitialDelay cancels the initial rebalance delay.
func (g *Group) cancelInitialDelay(s *machine.Step) {
	if !g.initialDelayEnd.IsZero() {
		s.Timer(initialDelayTimer+g.id, time.Time{})
		g.initialDelayEnd = time.Time{}
	}
}
