package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
)

// Tasks are what a member runs: active tasks, copies of the state of others' tasks, and copies that are being made so that it can take tasks over. The last ones
// are never given to a member.
type Tasks struct {
	Active, Standby, Warmup assign.Tasks
}

func (t *Tasks) equal(u *Tasks) bool {
	return slices.Equal(t.Active, u.Active) && slices.Equal(t.Standby, u.Standby) && slices.Equal(t.Warmup, u.Warmup)
}

// meets tells whether a task is in both, in the same role.
func (t *Tasks) meets(u *Tasks) bool {
	return t.Active.Meets(u.Active) || t.Standby.Meets(u.Standby) || t.Warmup.Meets(u.Warmup)
}

func (t *Tasks) isEmpty() bool { return len(t.Active)+len(t.Standby)+len(t.Warmup) == 0 }

// copies tells whether there is a copy of the task's state.
func (t *Tasks) copies(task assign.Task) bool { return t.Standby.Has(task) || t.Warmup.Has(task) }

// contains tells whether all tasks of u are in t, in the same role.
func (t *Tasks) contains(u *Tasks) bool {
	for _, sets := range [][2]assign.Tasks{{t.Active, u.Active}, {t.Standby, u.Standby}, {t.Warmup, u.Warmup}} {
		if slices.ContainsFunc(sets[1], func(task assign.Task) bool { return !sets[0].Has(task) }) {
			return false
		}
	}
	return true
}
