package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
)

// Tasks is a member's tasks by role. Standby tasks replicate the state of active tasks, and warm-up tasks restore state
// before a task moves. The assignor never assigns warm-up tasks.
type Tasks struct {
	Active, Standby, Warmup assign.Tasks
}

func (t *Tasks) equal(u *Tasks) bool {
	return slices.Equal(t.Active, u.Active) && slices.Equal(t.Standby, u.Standby) && slices.Equal(t.Warmup, u.Warmup)
}

// intersects reports whether both sets have a task in the same role.
func (t *Tasks) intersects(u *Tasks) bool {
	return t.Active.Meets(u.Active) || t.Standby.Meets(u.Standby) || t.Warmup.Meets(u.Warmup)
}

func (t *Tasks) isEmpty() bool { return len(t.Active)+len(t.Standby)+len(t.Warmup) == 0 }

// hasReplica reports whether the set has the task as a standby or warm-up task.
func (t *Tasks) hasReplica(task assign.Task) bool { return t.Standby.Has(task) || t.Warmup.Has(task) }

// contains reports whether t has all tasks of u, in the same roles.
func (t *Tasks) contains(u *Tasks) bool {
	for _, sets := range [][2]assign.Tasks{{t.Active, u.Active}, {t.Standby, u.Standby}, {t.Warmup, u.Warmup}} {
		if slices.ContainsFunc(sets[1], func(task assign.Task) bool { return !sets[0].Has(task) }) {
			return false
		}
	}
	return true
}
