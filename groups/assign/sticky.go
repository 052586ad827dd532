package assign

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
)

// Subtopology is a part of a Streams topology that has its own tasks.
type Subtopology struct {
	ID       string
	Tasks    int32
	Stateful bool // its tasks have state stores, which standby tasks replicate
}

// Worker is a member of a streams group: a stream thread in one of the application's processes.
type Worker struct {
	ID      string
	Process string
	Active  Tasks // currently assigned
	Standby Tasks
	Offsets []TaskOffset // offsets of the task state on its local disk
}

// TaskOffset is the progress of a task's state: the sum of its changelog offsets.
type TaskOffset struct {
	Task
	Offset int64
}

// Work is the assignment of a member of a streams group.
type Work struct {
	Active  Tasks
	Standby Tasks
}

// Sticky assigns each task to one member as an active task, and each stateful task to up to standbys other members as a
// standby task. subtopologies and members are sorted by ID, and the result is in the order of members. Kafka:
// StickyTaskAssignor.
//
// An active task goes to the first of these candidates:
//
//  1. its previous owner, if that member is below its quota;
//  2. a member that has a copy of its state, if that member is below its quota;
//  3. the least loaded process.
//
// No process gets the same task twice. Ties go to the lowest ID, whereas Kafka uses hash map order.
func Sticky(subtopologies []Subtopology, members []Worker, standbys int) []Work {
	s := newSticky(subtopologies, members, standbys)
	s.assignActive()
	if standbys > 0 {
		s.assignStandby(standbys)
	}
	out := make([]Work, len(members))
	for i, w := range s.workers {
		out[i] = Work{Active: s.sorted(w.active), Standby: s.sorted(w.standby)}
	}
	return out
}

// sticky is the state of one call of Sticky. It identifies tasks by their index in tasks.
type sticky struct {
	tasks         Tasks
	first         map[string]int32 // index of the first task of each subtopology
	stateful      []bool
	previousOwner []*worker   // previous owner of each active task
	copies        [][]*worker // workers with a copy of each task's state, best first
	assignedTo    [][]*process
	workers       []*worker
	processes     []*process // sorted by ID
	active        quota      // quota of active tasks
	total         quota      // quota of active and standby tasks
}

type worker struct {
	process *process
	active  []int32
	standby []int32
}

func (w *worker) count() int { return len(w.active) + len(w.standby) }

// process is an instance of the application, which runs one or more workers.
type process struct {
	workers []*worker
	tasks   int
	byLoad  *queue[*worker] // least loaded worker first; nil if it must be rebuilt
}

func (p *process) load() float64 { return float64(p.tasks) / float64(len(p.workers)) }

// quota is the number of tasks per member in an even distribution. When a member reaches it, the quota is recomputed
// for the remaining tasks and members.
type quota struct{ tasks, members, perMember int }

func newQuota(tasks, members int) quota {
	s := quota{tasks: tasks, members: members}
	if members > 0 {
		s.perMember = tasks / members
		if tasks%members > 0 {
			s.perMember++
		}
	}
	return s
}

func (s *quota) update(count int) {
	if count == s.perMember {
		*s = newQuota(s.tasks-count, s.members-1)
	}
}

func newSticky(subtopologies []Subtopology, members []Worker, standbys int) *sticky {
	s := &sticky{first: make(map[string]int32, len(subtopologies))}
	copies := 0
	for _, sub := range subtopologies {
		s.first[sub.ID] = int32(len(s.tasks))
		for p := range sub.Tasks {
			s.tasks, s.stateful = append(s.tasks, Task{sub.ID, p}), append(s.stateful, sub.Stateful)
		}
		if sub.Stateful {
			copies += int(sub.Tasks) * standbys
		}
	}
	s.previousOwner, s.copies, s.assignedTo = make([]*worker, len(s.tasks)), make([][]*worker, len(s.tasks)), make([][]*process, len(s.tasks))
	s.active, s.total = newQuota(len(s.tasks), len(members)), newQuota(len(s.tasks)+copies, len(members))
	processes := map[string]*process{}
	ranks := make([][]rank, len(s.tasks))
	for i := range members {
		m := &members[i]
		p := processes[m.Process]
		if p == nil {
			p = &process{}
			processes[m.Process] = p
		}
		w := &worker{process: p}
		p.workers, s.workers = append(p.workers, w), append(s.workers, w)
		for _, t := range m.Active {
			if i, ok := s.index(t); ok {
				s.previousOwner[i] = w
			}
		}
		s.rank(m, w, ranks)
	}
	for _, id := range slices.Sorted(maps.Keys(processes)) {
		s.processes = append(s.processes, processes[id])
	}
	for i, candidates := range ranks {
		slices.SortStableFunc(candidates, func(a, b rank) int { return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(b.offset, a.offset)) })
		for _, r := range candidates {
			s.copies[i] = append(s.copies[i], r.worker)
		}
	}
	return s
}

// index returns the index of a task, or false if the task no longer exists.
func (s *sticky) index(t Task) (int32, bool) {
	first, ok := s.first[t.Subtopology]
	i := int(first) + int(t.Partition)
	return int32(i), ok && t.Partition >= 0 && i < len(s.tasks) && s.tasks[i] == t
}

func (s *sticky) sorted(indexes []int32) Tasks {
	slices.Sort(indexes)
	out := make(Tasks, len(indexes))
	for i, t := range indexes {
		out[i] = s.tasks[t]
	}
	return out
}

// rank rates a worker's copy of a task's state. A lower class is better, and within a class a higher offset.
type rank struct {
	worker *worker
	class  int8 // 0 if it runs the standby task, 1 if it only has the state on disk
	offset int64
}

func (s *sticky) rank(m *Worker, w *worker, ranks [][]rank) {
	offsets := make(map[Task]int64, len(m.Offsets))
	for _, o := range m.Offsets {
		offsets[o.Task] = o.Offset
		if i, ok := s.index(o.Task); ok && !m.Standby.Has(o.Task) {
			ranks[i] = append(ranks[i], rank{w, 1, o.Offset})
		}
	}
	for _, t := range m.Standby {
		if i, ok := s.index(t); ok {
			ranks[i] = append(ranks[i], rank{w, 0, offsets[t]})
		}
	}
}

// assign assigns a task to a worker.
func (s *sticky) assign(t int32, w *worker, active bool) {
	w.process.tasks++
	s.assignedTo[t] = append(s.assignedTo[t], w.process)
	if active {
		w.active = append(w.active, t)
		s.active.update(w.count())
	} else {
		w.standby = append(w.standby, t)
	}
	s.total.update(w.count())
}

// assignToPrevious assigns a task to a worker that previously ran it or has its state. That invalidates the process's
// queue.
func (s *sticky) assignToPrevious(t int32, w *worker, active bool) {
	s.assign(t, w, active)
	w.process.byLoad = nil
}

// assignByLoad assigns a task to the least loaded worker of a process.
func (s *sticky) assignByLoad(t int32, p *process, active bool) {
	if p.byLoad == nil {
		p.byLoad = newQueue(p.workers, func(w *worker) float64 { return float64(w.count()) })
	}
	w := p.byLoad.removeMin()
	s.assign(t, w, active)
	p.byLoad.add(w)
}

// byPartition orders tasks by partition number, so that tasks that read the same partition numbers are adjacent.
func (s *sticky) byPartition(t, u int32) int {
	return cmp.Or(cmp.Compare(s.tasks[t].Partition, s.tasks[u].Partition), cmp.Compare(t, u))
}

func (s *sticky) assignActive() {
	tasks := make([]int32, len(s.tasks))
	for i := range tasks {
		tasks[i] = int32(i)
	}
	slices.SortFunc(tasks, s.byPartition)
	assignSticky := func(choose func(t int32) *worker) {
		tasks = slices.DeleteFunc(tasks, func(t int32) bool {
			w := choose(t)
			if w == nil || w.count() >= s.active.perMember {
				return false
			}
			s.assignToPrevious(t, w, true)
			return true
		})
	}
	assignSticky(func(t int32) *worker { return s.previousOwner[t] })
	assignSticky(func(t int32) *worker { return minLoadWorker(s.copies[t], nil) })
	if len(s.processes) == 0 {
		return
	}
	slices.Sort(tasks)
	processes := newQueue(s.processes, (*process).load)
	for _, t := range tasks {
		p := processes.removeMin()
		s.assignByLoad(t, p, true)
		processes.add(p)
	}
}

// minLoadWorker returns the least loaded worker, excluding workers of the processes in without. A worker replaces an
// earlier candidate only if both its own load and that of its process are lower.
func minLoadWorker(workers []*worker, without []*process) (best *worker) {
	for _, w := range workers {
		if slices.Contains(without, w.process) {
			continue
		}
		if best == nil || w.process.load() < best.process.load() && w.count() < best.count() {
			best = w
		}
	}
	return best
}

func (s *sticky) assignStandby(standbys int) {
	var tasks, unassigned []int32
	for i := range s.tasks {
		if s.stateful[i] {
			tasks = append(tasks, int32(i))
		}
	}
	slices.SortFunc(tasks, func(t, u int32) int { return s.byPartition(u, t) })
	for _, t := range tasks {
		n := 0
		for n < standbys && s.keepStandby(t) {
			n++
		}
		for range standbys - n {
			unassigned = append(unassigned, t)
		}
	}
	slices.SortFunc(unassigned, func(t, u int32) int { return cmp.Compare(u, t) })
	processes := newQueue(s.processes, (*process).load)
	for _, t := range unassigned {
		s.addStandby(t, processes)
	}
}

// keepStandby assigns a standby task to a worker that already has the task's state: its previous active owner, or a
// worker with a copy. It reports whether it found one.
func (s *sticky) keepStandby(t int32) bool {
	if w := s.previousOwner[t]; w != nil && !slices.Contains(s.assignedTo[t], w.process) && w.count() < s.total.perMember {
		s.assignToPrevious(t, w, false)
		return true
	}
	if w := minLoadWorker(s.copies[t], s.assignedTo[t]); w != nil && w.count() < s.total.perMember {
		s.assignToPrevious(t, w, false)
		return true
	}
	return false
}

// addStandby assigns a standby task to the least loaded process that does not have the task yet. If all processes have
// it, the standby task stays unassigned.
func (s *sticky) addStandby(t int32, processes *queue[*process]) {
	if processes.Len() == 0 {
		return
	}
	p := processes.removeMin()
	if slices.Contains(s.assignedTo[t], p) {
		s.addStandby(t, processes)
	} else {
		s.assignByLoad(t, p, false)
	}
	processes.add(p)
}

// queue is a priority queue with the lowest load first. It breaks ties as Java's PriorityQueue does.
type queue[T any] struct {
	items []T
	load  func(T) float64
}

func newQueue[T any](items []T, load func(T) float64) *queue[T] {
	q := &queue[T]{load: load}
	for _, x := range items {
		q.add(x)
	}
	return q
}

func (q *queue[T]) add(x T)      { heap.Push(q, x) }
func (q *queue[T]) removeMin() T { return heap.Pop(q).(T) }

func (q *queue[T]) Len() int           { return len(q.items) }
func (q *queue[T]) Less(i, j int) bool { return q.load(q.items[i]) < q.load(q.items[j]) }
func (q *queue[T]) Swap(i, j int)      { q.items[i], q.items[j] = q.items[j], q.items[i] }
func (q *queue[T]) Push(x any)         { q.items = append(q.items, x.(T)) }
func (q *queue[T]) Pop() any {
	last := len(q.items) - 1
	x := q.items[last]
	q.items = q.items[:last]
	return x
}
