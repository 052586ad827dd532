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
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	// maxInline is the maximum number of tasks that one inline turn runs. Larger numbers finish sooner in parallel, on
	// workers.
	maxInline = 4
	// shardWorkers is the number of workers that share a queue and its lock. There is one queue for as many processors.
	// Tasks don't block, so more workers would not help. With fewer, one slow task would delay those behind it.
	shardWorkers = 4
)

// Task is a small unit of work that runs once. It must not wait for the network.
type Task func()

// Pool is a set of task queues with their workers. Tasks run in no particular order. The zero value is ready to use.
type Pool struct {
	// Background limits the workers to half of the processors, and makes them yield after each task. They share one queue.
	Background bool

	once   sync.Once
	shards []shard
	// reserved counts the inline turns that are reserved and have not finished. Run reads it after it has raised a
	// shard's length, and RunInline reads the lengths after it has lowered reserved, so one of them wakes a worker.
	reserved atomic.Int32
}

// shard is one queue of a Pool.
type shard struct {
	maxWorkers int
	yields     bool
	length     atomic.Int64 // the number of queued tasks; written under mu

	mu      sync.Mutex
	wake    sync.Cond // on mu
	queue   []Task
	next    int // index in queue of the next task to run
	idle    int // workers that wait and have not been woken
	workers int
	closed  bool

	_ [64]byte // keeps the next shard off this one's cache lines
}

// allShards returns the shards, which it creates on first use.
func (p *Pool) allShards() []shard {
	p.once.Do(func() { p.init(runtime.GOMAXPROCS(0)) })
	return p.shards
}

func (p *Pool) init(processors int) {
	shards, workers := (processors+shardWorkers-1)/shardWorkers, shardWorkers
	if p.Background {
		shards, workers = 1, max(processors/2, 1)
	}
	p.shards = make([]shard, shards)
	for i := range p.shards {
		s := &p.shards[i]
		s.maxWorkers = workers
		s.yields = p.Background
		s.wake.L = &s.mu
	}
}

// Run schedules a task, on a worker or in a reserved inline turn. It never blocks.
func (p *Pool) Run(t Task) {
	shards := p.allShards()
	s := &shards[rand.IntN(len(shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pushLocked(t)
	if p.reserved.Load() == 0 {
		s.wakeWorkerLocked()
	}
}

// pushLocked queues a task. It reuses the space of finished tasks, so that a queue that never empties stays proportional
// to its length.
func (s *shard) pushLocked(t Task) {
	if len(s.queue) == cap(s.queue) && s.next > len(s.queue)/2 {
		s.queue = slices.Delete(s.queue, 0, s.next)
		s.next = 0
	}
	s.queue = append(s.queue, t)
	s.length.Add(1)
}

// wakeWorkerLocked wakes an idle worker, or starts a new one if the limit allows.
func (s *shard) wakeWorkerLocked() {
	if s.idle > 0 {
		s.idle--
		s.wake.Signal()
	} else if s.workers < s.maxWorkers {
		s.workers++
		go s.work()
	}
}

// nextLocked takes the next task from the queue. It returns nil if there is none.
func (s *shard) nextLocked() Task {
	if s.next == len(s.queue) {
		return nil
	}
	t := s.queue[s.next]
	s.queue[s.next] = nil
	s.length.Add(-1)
	if s.next++; s.next == len(s.queue) {
		s.next = 0
		if s.queue = s.queue[:0]; cap(s.queue) > 1024 {
			s.queue = nil
		}
	}
	return t
}

// take takes a task from any shard. It returns nil if there is none.
func (p *Pool) take() Task {
	shards := p.allShards()
	for i := range shards {
		if s := &shards[i]; s.length.Load() > 0 {
			s.mu.Lock()
			t := s.nextLocked()
			s.mu.Unlock()
			if t != nil {
				return t
			}
		}
	}
	return nil
}

// ReserveInline reserves an inline turn: until RunInline, new tasks wake no worker. The caller must call RunInline
// promptly, and must not block before then.
func (p *Pool) ReserveInline() { p.reserved.Add(1) }

// RunInline uses the inline turn that ReserveInline reserved. It runs up to maxInline queued tasks, and hands any
// others to workers. The caller must hold no lock.
func (p *Pool) RunInline() {
	for range maxInline {
		t := p.take()
		if t == nil {
			break
		}
		t()
	}
	p.CancelInline()
}

// CancelInline ends an inline turn, and hands the queued tasks to workers. The caller may hold locks.
func (p *Pool) CancelInline() {
	p.reserved.Add(-1)
	shards := p.allShards()
	for i := range shards {
		if s := &shards[i]; s.length.Load() > 0 {
			s.mu.Lock()
			s.wakeWorkerLocked()
			s.mu.Unlock()
		}
	}
}

// work is a worker's goroutine.
func (s *shard) work() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		t := s.nextLocked()
		if t == nil {
			if s.closed {
				s.workers--
				return
			}
			s.idle++
			s.wake.Wait()
			continue
		}
		s.mu.Unlock()
		if t(); s.yields {
			env.Yield()
		}
		s.mu.Lock()
	}
}

// Close stops the workers once their queues are empty. Tasks scheduled later still run.
func (p *Pool) Close() {
	shards := p.allShards()
	for i := range shards {
		s := &shards[i]
		s.mu.Lock()
		s.closed, s.idle = true, 0
		s.wake.Broadcast()
		s.mu.Unlock()
	}
}

const (
	rateWindow = 16
	// lowRateInterval is the average time between requests above which the request rate counts as low.
	lowRateInterval = 25 * time.Microsecond
)

// Rate tracks whether the request rate is low, over the last rateWindow requests.
type Rate struct {
	low  atomic.Bool
	last monotime.Atomic // when the measurement began
}

// Observe counts the n-th request.
func (r *Rate) Observe(n int64, now time.Time) {
	if n%rateWindow == 0 {
		at := monotime.Of(now)
		r.low.Store(at.Sub(r.last.Swap(at)) > rateWindow*lowRateInterval)
	}
}

// Low reports whether the request rate is low enough for inline turns.
func (r *Rate) Low() bool { return r.low.Load() }
