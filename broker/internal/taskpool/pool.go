// Package taskpool runs the small tasks that one connection causes for others: re-reading the fetches that wait for a partition, and
// writing responses. The goroutine that changed the partition holds locks, so it calls [Pool.Run], and the task runs in one of two places:
//
//  1. Inline, on a connection's goroutine. Before its handler changes a partition, the goroutine calls [Pool.ReserveInline]. When the
//     handler has returned and no lock is held, [Pool.RunInline] runs up to maxInline of the tasks queued meanwhile.
//  2. On a worker, if no inline turn is reserved or more tasks were queued.
//
// Running inline is faster at low load, where waking a worker's thread is most of the latency. On a busy machine it is slower: the
// goroutine may wait for a processor, and the tasks wait with it. So connections reserve inline turns only while [Rate.Low].
//
// A goroutine per task would cost a stack that has to grow each time.
package taskpool

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	// maxInline is the maximum number of tasks that one inline turn runs. Larger numbers finish sooner in parallel, on
	// workers.
	maxInline = 4
	// minWorkers is the number of workers on a small machine; larger ones have one for each processor. Tasks don't block, so more
	// workers would not help.
	minWorkers = 4
)

// Task is a small unit of work that runs once. It must not wait for the network.
type Task func()

// Pool is a queue of tasks with its workers. The zero value is ready to use.
type Pool struct {
	// Background limits the workers to half of the processors, and makes them yield after each task.
	Background bool

	mu       sync.Mutex
	wake     sync.Cond // on mu
	queue    []Task
	next     int // index in queue of the next task to run
	reserved int // inline turns that are reserved and have not finished
	idle     int // workers that wait and have not been woken
	workers  int
	closed   bool
}

func (p *Pool) maxWorkers() int {
	if p.Background {
		return max(runtime.GOMAXPROCS(0)/2, 1)
	}
	return max(minWorkers, runtime.GOMAXPROCS(0))
}

// Run schedules a task, on a worker or in a reserved inline turn. It never blocks.
func (p *Pool) Run(t Task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, t)
	if p.reserved == 0 {
		p.wakeWorkerLocked()
	}
}

// wakeWorkerLocked wakes an idle worker, or starts a new one if the limit allows.
func (p *Pool) wakeWorkerLocked() {
	if p.idle > 0 {
		p.idle--
		p.wake.Signal()
	} else if p.workers < p.maxWorkers() {
		p.workers++
		go p.work()
	}
}

// nextLocked takes the next task from the queue. It returns nil if there is none.
func (p *Pool) nextLocked() Task {
	if p.next == len(p.queue) {
		return nil
	}
	t := p.queue[p.next]
	p.queue[p.next] = nil
	if p.next++; p.next == len(p.queue) {
		p.next = 0
		if p.queue = p.queue[:0]; cap(p.queue) > 1024 {
			p.queue = nil
		}
	}
	return t
}

// ReserveInline reserves an inline turn: until RunInline, new tasks wake no worker. The caller must call RunInline
// promptly, and must not block before then.
func (p *Pool) ReserveInline() {
	p.mu.Lock()
	p.reserved++
	p.mu.Unlock()
}

// RunInline uses the inline turn that ReserveInline reserved. It runs up to maxInline queued tasks, and hands any
// others to a worker. The caller must hold no lock.
func (p *Pool) RunInline() {
	for range maxInline {
		p.mu.Lock()
		t := p.nextLocked()
		p.mu.Unlock()
		if t == nil {
			break
		}
		t()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reserved--; p.next < len(p.queue) {
		p.wakeWorkerLocked()
	}
}

// work is a worker's goroutine.
func (p *Pool) work() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.wake.L == nil {
		p.wake.L = &p.mu
	}
	for {
		t := p.nextLocked()
		if t == nil {
			if p.closed {
				p.workers--
				return
			}
			p.idle++
			p.wake.Wait()
			continue
		}
		p.mu.Unlock()
		if t(); p.Background {
			env.Yield()
		}
		p.mu.Lock()
	}
}

// Close stops the workers once the queue is empty. Tasks scheduled later still run.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed, p.idle = true, 0
	p.wake.Broadcast()
}

const (
	rateWindow = 16
	// lowRateInterval is the average time between requests above which the request rate counts as low.
	lowRateInterval = 25 * time.Microsecond
)

// Rate tracks whether the request rate is low, over the last rateWindow requests.
type Rate struct {
	low  atomic.Bool
	last atomic.Int64 // when the measurement began, in nanoseconds
}

// Observe counts the n-th request.
func (r *Rate) Observe(n int64, now time.Time) {
	if n%rateWindow == 0 {
		at := now.UnixNano()
		r.low.Store(at-r.last.Swap(at) > int64(rateWindow*lowRateInterval))
	}
}

// Low reports whether the request rate is low enough for inline turns.
func (r *Rate) Low() bool { return r.low.Load() }
