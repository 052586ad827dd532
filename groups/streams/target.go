package streams

import (
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// updateTarget computes a target assignment if the group epoch is ahead of the assignment epoch. If the initial
// rebalance delay or the assignment interval postpones it, the result names that setting. Kafka:
// GroupMetadataManager.maybeUpdateStreamsTargetAssignment.
//
// Only members whose target changes get a record, and the assignment epoch is written last. If a crash loses some of
// the records, the group still has the old assignment epoch, and computes the target again.
func (g *Group) updateTarget(s *machine.Step) (delayed string) {
	switch {
	case !g.initialDelayEnd.IsZero():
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

// workers returns the members as input for the assignor, in the order of g.order.
func (g *Group) workers() []assign.Worker {
	out := make([]assign.Worker, len(g.order))
	for i, mb := range g.order {
		out[i] = assign.Worker{ID: mb.id, Process: mb.process, Active: mb.assigned.Active, Standby: mb.assigned.Standby, Offsets: mb.offsets}
	}
	return out
}
