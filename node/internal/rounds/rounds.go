package node

import (
	"context"
	"sync"
)

// rounds lets several callers share one run of some work. Each caller needs a run that begins after its call, so those that call while one
// round runs share the next round.
type rounds struct {
	work func()
	run  func(func()) // starts a goroutine

	mu       sync.Mutex
	running  *round
	upcoming *round // begins when running has ended
}

// round is one run of the work.
type round struct{ done chan struct{} } // closed at its end

// wait returns at the end of a round that began after the call of wait, or when ctx ends.
func (r *rounds) wait(ctx context.Context) {
	r.mu.Lock()
	mine := r.upcoming
	if mine == nil {
		mine = &round{done: make(chan struct{})}
		if r.running == nil {
			r.running = mine
			r.run(func() { r.runRounds(mine) })
		} else {
			r.upcoming = mine
		}
	}
	r.mu.Unlock()
	select {
	case <-mine.done:
	case <-ctx.Done():
	}
}

// runRounds runs a round, and then further ones while callers wait for them.
func (r *rounds) runRounds(current *round) {
	for current != nil {
		r.work()
		close(current.done)
		r.mu.Lock()
		current = r.upcoming
		r.running, r.upcoming = current, nil
		r.mu.Unlock()
	}
}
