// Package coalesce lets concurrent callers share one run of some work. Unlike singleflight, each caller gets a run that starts after its
// call: callers that arrive during a run share the next one.
//
// A node uses it to ping other brokers and to catch up with the controller: a result from before the call would be stale.
package coalesce

import (
	"context"
	"sync"
)

// Group runs Work for its callers, one run at a time.
type Group struct {
	Work func()
	Go   func(func()) // starts a goroutine
	// Pause, if set, is called after each run. It delays the next run, but not the callers of this one.
	Pause func()

	mu       sync.Mutex
	running  *run
	upcoming *run // begins when running has ended
}

// run is one run of the work.
type run struct{ done chan struct{} } // closed at its end

// Wait returns at the end of a run that began after the call of Wait, or when ctx ends.
func (r *Group) Wait(ctx context.Context) {
	select {
	case <-r.Start():
	case <-ctx.Done():
	}
}

// Start returns a channel that is closed at the end of a run that begins after the call.
func (r *Group) Start() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	mine := r.upcoming
	if mine == nil {
		mine = &run{done: make(chan struct{})}
		if r.running == nil {
			r.running = mine
			r.Go(func() { r.runAll(mine) })
		} else {
			r.upcoming = mine
		}
	}
	return mine.done
}

// runAll performs a run, and then further ones while callers wait for them.
func (r *Group) runAll(current *run) {
	for current != nil {
		r.Work()
		close(current.done)
		if r.Pause != nil {
			r.Pause()
		}
		r.mu.Lock()
		current = r.upcoming
		r.running, r.upcoming = current, nil
		r.mu.Unlock()
	}
}
