package iosched

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

// Task is a kind of background work. Its methods may be called concurrently.
type Task struct {
	s        *Scheduler
	pressure func() float64
	steady   bool
	level    atomic.Int32 // as of the last call of PieceBytes, or the last slice
	worked   atomic.Int64 // time since the last pause
}

// NewTask returns a task. pressure reports how far it has fallen behind: from 0, if it may yield to producers, to 1, if
// it must run at full speed. A pressure of n above that asks for n workers (Admits). It is called often, and must not block.
func (s *Scheduler) NewTask(pressure func() float64) *Task {
	return &Task{s: s, pressure: pressure}
}

// NewSteadyTask returns a task for work that accompanies every append. Its pressure shortens the pauses, but below 1 its pieces are only
// about as large as the syncs, because they would raise the producers' tail latency all the time. Only its Writer may exceed that.
func (s *Scheduler) NewSteadyTask(pressure func() float64) *Task {
	return &Task{s: s, pressure: pressure, steady: true}
}

// Urgent is the pressure of a task that needs all its workers, even if the processors are busy.
const Urgent = math.MaxFloat64

// Pressure returns the task's current pressure.
func (t *Task) Pressure() float64 { return t.pressure() }

// Admits reports whether the task may start a worker beside the running ones. That takes a spare processor, and a
// pressure at which the task no longer pauses: workers that take turns would gain nothing.
func (t *Task) Admits(running int) bool {
	pressure := t.pressure()
	return running == 0 || pressure >= Urgent || pressure >= float64(running+1) && !t.s.cpuBusy.Load()
}

func (t *Task) updateLevel() level {
	l := t.s.level(t.pressure())
	t.level.Store(int32(l))
	return l
}

// PieceBytes returns the size of the task's next read or write. It is a power of two, and at least MinPieceBytes.
func (t *Task) PieceBytes() int {
	l := t.updateLevel()
	if !t.steady || t.s.isIdle() {
		return levels[l].piece
	}
	largest := levels[maxSharedLevel].piece
	switch pressure := t.pressure(); {
	case pressure >= Urgent:
		return levels[l].piece
	case pressure >= 1:
		return largest
	}
	return min(max(1<<bits.Len64(uint64(t.s.WAL.meanBytes.Load())), MinPieceBytes), largest)
}

// MinPieceBytes is the smallest result of PieceBytes.
const MinPieceBytes = 64 << 10

// Do performs one piece of I/O, and then pauses if that has completed a slice.
func (t *Task) Do(piece func()) {
	began := t.s.clock.Now()
	t.run(piece)
	t.charge(t.s.clock.Now().Sub(began))
}

func (t *Task) run(piece func()) {
	t.s.feedback.started.Add(1)
	defer t.s.feedback.finished.Add(1)
	piece()
}

// charge accounts for work, and reports whether it has completed a slice and paused.
func (t *Task) charge(d time.Duration) bool {
	if time.Duration(t.worked.Add(int64(d))) < levels[t.level.Load()].slice {
		return false
	}
	t.s.pause(time.Duration(t.worked.Swap(0)), t.updateLevel())
	return true
}

// Worker runs a task on one goroutine. Unlike Task.Do, it also accounts for the CPU time between its pieces of I/O.
type Worker struct {
	task  *Task
	since time.Time // the time before it is accounted for
}

// NewWorker returns a worker whose work begins now.
func (t *Task) NewWorker() *Worker { return &Worker{task: t, since: t.s.clock.Now()} }

// Resume excludes the time since the last Yield or Do, during which the goroutine has waited instead of working.
func (w *Worker) Resume() { w.since = w.task.s.clock.Now() }

// Yield pauses if the current slice is over. Long computations call it at least every 100 µs, without holding a lock
// that appends or reads need.
func (w *Worker) Yield() {
	before := w.since
	if w.Resume(); w.task.charge(w.since.Sub(before)) {
		w.Resume()
	}
}

// Pause waits for d, or until the scheduler is closed.
func (w *Worker) Pause(d time.Duration) {
	w.task.s.wait(d)
	w.Resume()
}

// PieceBytes is Task.PieceBytes.
func (w *Worker) PieceBytes() int { return w.task.PieceBytes() }

// Do performs one piece of I/O, and then yields.
func (w *Worker) Do(piece func()) {
	w.task.run(piece)
	w.Yield()
}
