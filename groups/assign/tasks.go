package assign

import (
	"cmp"
	"slices"
)

// Task is the unit of work of a streams group: one partition number of all topics that a subtopology reads.
type Task struct {
	Subtopology string
	Partition   int32
}

// Compare orders tasks by subtopology, then by partition.
func (t Task) Compare(u Task) int {
	return cmp.Or(cmp.Compare(t.Subtopology, u.Subtopology), cmp.Compare(t.Partition, u.Partition))
}

// Tasks is a sorted set of tasks.
type Tasks []Task

// NewTasks sorts tasks in place and removes duplicates.
func NewTasks(tasks []Task) Tasks {
	slices.SortFunc(tasks, Task.Compare)
	return slices.Compact(tasks)
}

// Has reports whether a task is in the set.
func (ts Tasks) Has(t Task) bool {
	_, ok := slices.BinarySearchFunc(ts, t, Task.Compare)
	return ok
}

// Meets reports whether the two sets intersect.
func (ts Tasks) Meets(us Tasks) bool {
	return slices.ContainsFunc(ts, us.Has)
}

// Split partitions ts into the tasks that are also in us and those that are not.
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
