package streams

import (
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// updateTarget makes a target assignment for the group's epoch, unless there is one. If it has to wait, it tells for what: a new group waits for more members,
// and between two assignments there is a pause. Kafka: GroupMetadataManager.maybeUpdateStreamsTargetAssignment.
//
// Only members whose target changes get a record, and the epoch's record comes last. If the log loses some of them, the group is still at the old
// epoch, and makes its target anew.
func (g *Group) updateTarget(s *machine.Step) (delayed string) {
	switch {
	case !g.beginAt.IsZero():
		return "initial rebalance delay"
	case g.targetEpoch >= g.epoch:
		return ""
	case epochs.Pause(s.Now, g.targetAt, g.settings().AssignmentInterval) > 0:
		return "assignment interval"
	}
	targets := make([]assign.Work, len(g.order))
	if g.configuration.problem == nil {
		targets = assign.Sticky(g.configuration.tasks, g.workers(), g.settings().Standbys)
	}
	for i, mb := range g.order {
		if target := (Tasks{Active: targets[i].Active, Standby: targets[i].Standby}); !mb.hasTarget || !target.equal(&mb.target) {
			g.writeTarget(s, mb, target)
		}
	}
	g.writeTargetEpoch(s, g.epoch, s.Now.UnixMilli())
	return ""
}

// workers are the members as the assignor wants them, in the order of g.order.
func (g *Group) workers() []assign.Worker {
	out := make([]assign.Worker, len(g.order))
	for i, mb := range g.order {
		out[i] = assign.Worker{ID: mb.id, Process: mb.process, Active: mb.assigned.Active, Standby: mb.assigned.Standby, Offsets: mb.offsets}
	}
	return out
}
