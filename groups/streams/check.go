package streams

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
)

// Invariant checks and helpers for tests.

// Check verifies the group's invariants, and calls timer for each timer that the group expects.
func (g *Group) Check(timer func(key string, at time.Time)) error {
	timer(initialDelayTimer+g.id, g.initialDelayEnd)
	static, owned := 0, 0
	for i, mb := range g.order {
		timer(mb.session.Key, mb.session.TimerAt)
		timer(mb.rebalance.Key, mb.rebalance.TimerAt)
		if mb.instance != nil {
			static++
		}
		owned += len(mb.assigned.Active) + len(mb.revoking.Active)
		switch {
		case g.members[mb.id] != mb || i > 0 && g.order[i-1].id >= mb.id:
			return fmt.Errorf("member %s is indexed incorrectly", mb.id)
		case mb.instance != nil && g.static[*mb.instance] != mb:
			return fmt.Errorf("member %s is not found by instance id", mb.id)
		case mb.session.TimerAt.IsZero():
			return fmt.Errorf("member %s has no session", mb.id)
		case (mb.state == unrevoked) == mb.revoking.isEmpty() && mb.epoch != epochs.Away:
			return fmt.Errorf("member %s: state %d is inconsistent with the pending revocations %v", mb.id, mb.state, mb.revoking)
		}
		for _, t := range slices.Concat(mb.assigned.Active, mb.revoking.Active) {
			if _, ok := mb.assignedEpochs[t]; !ok || g.owners[t] != mb {
				return fmt.Errorf("member %s: task %v is recorded as owned by %v", mb.id, t, g.owners[t])
			}
		}
	}
	if len(g.order) != len(g.members) || static != len(g.static) || owned != len(g.owners) || g.targetEpoch > g.epoch {
		return fmt.Errorf("inconsistent group state: %d/%d members, %d/%d static ones, %d/%d tasks, group epoch %d, assignment epoch %d", len(g.order), len(g.members), static, len(g.static),
			owned, len(g.owners), g.epoch, g.targetEpoch)
	}
	return g.checkProcesses()
}

// checkProcesses verifies that no two members of a process have the same task.
func (g *Group) checkProcesses() error {
	type copied struct {
		process string
		task    assign.Task
	}
	seen := map[copied]*member{}
	for _, mb := range g.order {
		for _, ts := range []Tasks{mb.assigned, mb.revoking} {
			for _, t := range slices.Concat(ts.Active, ts.Standby, ts.Warmup) {
				at := copied{mb.process, t}
				if other := seen[at]; other != nil && other != mb {
					return fmt.Errorf("process %s has task %v twice: members %s and %s", mb.process, t, other.id, mb.id)
				}
				seen[at] = mb
			}
		}
	}
	return nil
}
