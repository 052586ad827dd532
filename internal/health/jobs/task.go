package jobs

import (
	"context"
	"sync/atomic"
)

// Task is a piece of work that is retried until it succeeds. The code that does the work counts it on its context, and work that a retry
// only repeats is not progress.
type Task struct {
	advanced func()
	furthest atomic.Int64 // the work of the longest attempt
}

// NewTask returns a task that calls advanced whenever an attempt gets further than all earlier ones. advanced must not block.
func NewTask(advanced func()) *Task { return &Task{advanced: advanced} }

type attempt struct {
	task *Task
	work atomic.Int64
}

type attemptKey struct{}

// Attempt returns the context for the next attempt.
func (t *Task) Attempt(ctx context.Context) context.Context {
	return context.WithValue(ctx, attemptKey{}, &attempt{task: t})
}

// AddProgress counts completed work, such as bytes or objects. It does nothing unless ctx is that of an attempt.
func AddProgress(ctx context.Context, work int64) {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if !ok {
		return
	}
	done := a.work.Add(work)
	for furthest := a.task.furthest.Load(); done > furthest; furthest = a.task.furthest.Load() {
		if a.task.furthest.CompareAndSwap(furthest, done) {
			a.task.advanced()
			return
		}
	}
}
