package assign

import (
	"cmp"
	"slices"
)

// Task is the unit of work of a streams group: the partition with this number of all topics that a subtopology reads.
type Task struct {
	Subtopology string
	Partition   int32
}

// Compare orders tasks by their subtopologies, and then by their numbers.
func (t Task) Compare(u Task) int {
	return cmp.Or(cmp.Compare(t.Subtopology, u.Subtopology), cmp.Compare(t.Partition, u.Partition))
}

// Tasks are tasks in ascending order, each once.
type Tasks []Task

// NewTasks sorts tasks, and drops repeated ones.
func NewTasks(tasks []Task) Tasks {
	slices.SortFunc(tasks, Task.Compare)
	return slices.Compact(tasks)
}

// Has tells whether a task is in the set.
func (ts Tasks) Has(t Task) bool {
	_, ok := slices.BinarySearchFunc(ts, t, Task.Compare)
	return ok
}

// Meets tells whether a task is in both sets.
func (ts Tasks) Meets(us Tasks) bool {
	return slices.ContainsFunc(ts, us.Has)
}

// Split divides the set into the tasks that are in us, too, and the others.
func (ts Tasks) Split(us Tasks) (in, out Tasks) {
	for _, t := range ts {
		if us.Has(t) {
			in = append(in, t)
		} else {
			out = append(out, t)
		}
	}
	return in, out
}
