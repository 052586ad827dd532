// Package worker runs the background work of a node's replicas, such as their reports to the controller. A Worker calls one function,
// one call at a time, so its reports arrive in order. It has a goroutine only while there is work. It holds no work itself: its owner
// stores the work, and then calls Wake.
package worker

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Worker calls a function on demand. It does nothing before Init, or after its context has ended. The function may sleep to delay its next
// call. Only Close blocks, so the other methods may be called under any lock.
type Worker struct {
	ctx   context.Context
	clock env.Clock
	run   func()

	mu      sync.Mutex
	running bool
	woken   bool      // since the last call began
	timer   env.Timer // nil unless WakeAfter has been called since then
	wg      sync.WaitGroup
}

// Init must precede any concurrent use.
func (w *Worker) Init(ctx context.Context, clock env.Clock, run func()) {
	w.ctx = ctx
	w.clock = clock
	w.run = run
}

func (w *Worker) active() bool { return w.run != nil && w.ctx.Err() == nil }

// Wake requests a call. If one is in progress, another follows it.
func (w *Worker) Wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.woken = true
	if !w.running && w.active() {
		w.running = true
		w.wg.Go(func() {
			for w.next() {
				w.run()
			}
		})
	}
}

// WakeAfter requests a call after a delay, unless such a request is pending. A call that begins earlier satisfies it.
func (w *Worker) WakeAfter(delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil && w.active() {
		w.timer = w.clock.AfterFunc(delay, w.Wake)
	}
}

// Woken reports whether another call will follow the one in progress.
func (w *Worker) Woken() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.woken
}

// next reports whether to begin a call. Otherwise the goroutine must end.
func (w *Worker) next() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = w.woken && w.active()
	w.woken = false
	if w.running && w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	return w.running
}

// Close waits for the call in progress. The context must have ended.
func (w *Worker) Close() {
	w.mu.Lock() // also orders this after any Wake that has not seen the end of the context
	if w.timer != nil {
		w.timer.Stop()
	}
	w.mu.Unlock()
	w.wg.Wait()
}
