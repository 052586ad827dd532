package assign

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
)

// Subtopology is a part of a streams application's topology, which has tasks of its own.
type Subtopology struct {
	ID       string
	Tasks    int32
	Stateful bool // its tasks have state, of which standby tasks keep copies
}

// Worker is a member of a streams group: a thread of one of the application's processes.
type Worker struct {
	ID      string
	Process string
	Active  Tasks // it has
	Standby Tasks
	Offsets []TaskOffset // how far the state of tasks is that it has on its disk
}

// TaskOffset is how far a task's state is: the sum of the offsets of its changelogs.
type TaskOffset struct {
	Task
	Offset int64
}

// Work is what a member of a streams group gets.
type Work struct {
	Active  Tasks
	Standby Tasks
}

// Sticky gives each task to one member, and to standbys others as a standby task if it has state. Subtopologies and members are sorted by their ids, and so is
// the answer. Kafka: StickyTaskAssignor.
//
// An active task goes to the member that has it, or else has a copy of its state, if that has not got its part yet, and else to the process with the least to
// do. No process has a task twice. Among equals the first by id wins, where Kafka takes the first of a hash map.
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

// sticky is one run of Sticky. It knows tasks by their index in tasks.
type sticky struct {
	tasks     Tasks
	first     map[string]int32 // the first task of each subtopology
	stateful  []bool
	had       []*worker   // who has had each active task
	copies    [][]*worker // who has a copy of its state, the best first
	at        [][]*process
	workers   []*worker
	processes []*process // by id
	active    share      // of all active tasks
	total     share      // of all tasks
}

type worker struct {
	process *process
	active  []int32
	standby []int32
}

func (w *worker) count() int { return len(w.active) + len(w.standby) }

// process is a process of the application, which runs some of the workers.
type process struct {
	workers []*worker
	tasks   int
	idle    *queue[*worker] // those with the least to do first; nil while that isn't known
}

func (p *process) load() float64 { return float64(p.tasks) / float64(len(p.workers)) }

// share is how many tasks each member gets, if all get the same. Who has got that many is out, and the others share the rest.
type share struct{ tasks, members, each int }

func newShare(tasks, members int) share {
	s := share{tasks: tasks, members: members}
	if members > 0 {
		s.each = tasks / members
		if tasks%members > 0 {
			s.each++
		}
	}
	return s
}

func (s *share) got(count int) {
	if count == s.each {
		*s = newShare(s.tasks-count, s.members-1)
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
	s.had, s.copies, s.at = make([]*worker, len(s.tasks)), make([][]*worker, len(s.tasks)), make([][]*process, len(s.tasks))
	s.active, s.total = newShare(len(s.tasks), len(members)), newShare(len(s.tasks)+copies, len(members))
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
				s.had[i] = w
			}
		}
		s.rank(m, w, ranks)
	}
	for _, id := range slices.Sorted(maps.Keys(processes)) {
		s.processes = append(s.processes, processes[id])
	}
	for i, who := range ranks {
		slices.SortStableFunc(who, func(a, b rank) int { return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(b.offset, a.offset)) })
		for _, r := range who {
			s.copies[i] = append(s.copies[i], r.worker)
		}
	}
	return s
}

// index finds a task; false if there is none any more.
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

// rank says how good a worker's copy of a task's state is.
type rank struct {
	worker *worker
	class  int8 // 0: it has the standby task; 1: only the state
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

// give gives a task to a worker.
func (s *sticky) give(t int32, w *worker, active bool) {
	w.process.tasks++
	s.at[t] = append(s.at[t], w.process)
	if active {
		w.active = append(w.active, t)
		s.active.got(w.count())
	} else {
		w.standby = append(w.standby, t)
	}
	s.total.got(w.count())
}

// giveBack is give for a worker that had something to do with the task before.
func (s *sticky) giveBack(t int32, w *worker, active bool) {
	s.give(t, w, active)
	w.process.idle = nil
}

// giveIdle gives a task to the worker of a process that has the least to do.
func (s *sticky) giveIdle(t int32, p *process, active bool) {
	if p.idle == nil {
		p.idle = newQueue(p.workers, func(w *worker) float64 { return float64(w.count()) })
	}
	w := p.idle.take()
	s.give(t, w, active)
	p.idle.add(w)
}

// byPartition orders tasks such that those with the same number, which read the same partitions, stand together.
func (s *sticky) byPartition(t, u int32) int {
	return cmp.Or(cmp.Compare(s.tasks[t].Partition, s.tasks[u].Partition), cmp.Compare(t, u))
}

func (s *sticky) assignActive() {
	tasks := make([]int32, len(s.tasks))
	for i := range tasks {
		tasks[i] = int32(i)
	}
	slices.SortFunc(tasks, s.byPartition)
	giveBackTo := func(choose func(t int32) *worker) {
		tasks = slices.DeleteFunc(tasks, func(t int32) bool {
			w := choose(t)
			if w == nil || w.count() >= s.active.each {
				return false
			}
			s.giveBack(t, w, true)
			return true
		})
	}
	giveBackTo(func(t int32) *worker { return s.had[t] })
	giveBackTo(func(t int32) *worker { return leastLoaded(s.copies[t], nil) })
	if len(s.processes) == 0 {
		return
	}
	slices.Sort(tasks)
	processes := newQueue(s.processes, (*process).load)
	for _, t := range tasks {
		p := processes.take()
		s.giveIdle(t, p, true)
		processes.add(p)
	}
}

// leastLoaded returns the worker with the least to do, and whose process has the least to do; the first if there is none that is better in both.
// Workers of the processes in without are left out.
func leastLoaded(workers []*worker, without []*process) (best *worker) {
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
	var tasks, rest []int32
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
			rest = append(rest, t)
		}
	}
	slices.SortFunc(rest, func(t, u int32) int { return cmp.Compare(u, t) })
	processes := newQueue(s.processes, (*process).load)
	for _, t := range rest {
		s.addStandby(t, processes)
	}
}

// keepStandby gives a standby task to who has the task's state already: the member that ran it until now, or one that had a standby task.
func (s *sticky) keepStandby(t int32) bool {
	if w := s.had[t]; w != nil && !slices.Contains(s.at[t], w.process) && w.count() < s.total.each {
		s.giveBack(t, w, false)
		return true
	}
	if w := leastLoaded(s.copies[t], s.at[t]); w != nil && w.count() < s.total.each {
		s.giveBack(t, w, false)
		return true
	}
	return false
}

// addStandby gives a standby task to the process with the least to do of those that don't have the task. If all have it, nobody gets it.
func (s *sticky) addStandby(t int32, processes *queue[*process]) {
	if processes.Len() == 0 {
		return
	}
	p := processes.take()
	if slices.Contains(s.at[t], p) {
		s.addStandby(t, processes)
	} else {
		s.giveIdle(t, p, false)
	}
	processes.add(p)
}

// queue has those with the least load first. The order among equals is that of Java's PriorityQueue.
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

func (q *queue[T]) add(x T) { heap.Push(q, x) }
func (q *queue[T]) take() T { return heap.Pop(q).(T) }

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
