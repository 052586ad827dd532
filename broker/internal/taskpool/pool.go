package broker

// Tasks: where small pieces of work run that one connection causes for others.
//
// When records become visible, or an acknowledgement becomes possible, two kinds of work come up: looking again at the fetches that
// wait for the partition, and writing answers on other connections. Whoever moved the partition holds locks, so it can't do that work
// itself. It calls tasks.run, and the task runs in one of two places:
//
//  1. Inline, on a connection's goroutine. Before its handler changes a partition, the goroutine reserves an inline turn
//     (reserveInline). When the handler has returned and no lock is held, the goroutine runs what came up meanwhile (runInline), at
//     most maxInline tasks.
//  2. Handed over, to one of a few workers, if nobody has reserved an inline turn, or if more than maxInline tasks came up.
//
// Running inline is faster where little is to do, because waking a thread for the worker is then most of the latency. On a busy machine
// it is slower: the goroutine may have to wait for a processor, and the tasks wait with it (p99 of small requests grew from 4 to 5 ms,
// the worst from 20 to 80 ms). So connections reserve inline turns only while requests are rare; see pace.
//
// The end of a rebalance answers all members of a group at once, and there may be thousands. These answers have a queue of their own
// (Server.crowd), with workers for half of the processors. Otherwise each acknowledgement would wait behind all of them.
//
// A new goroutine for each task would also work, but costs a stack that has to grow each time.

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	// maxInline is how many tasks one inline turn runs. More of them finish earlier side by side.
	maxInline = 4
	// minWorkers is the number of workers on a small machine; larger ones have one for each processor. Tasks don't block, so more
	// workers would not help.
	minWorkers = 4
)

// task is a small piece of work that runs once. It must not wait for the network.
type task func()

// tasks is the queue of what came up and has not run, and the workers.
type tasks struct {
	mu       sync.Mutex
	wake     sync.Cond // on mu
	queue    []task
	next     int // index in queue of the next task to run
	reserved int // inline turns that were reserved and have not begun
	idle     int // workers that wait and have not been woken
	workers  int
	closed   bool
	modest   bool // it leaves half of the processors to others
}

func (s *tasks) mostWorkers() int {
	if s.modest {
		return max(runtime.GOMAXPROCS(0)/2, 1)
	}
	return max(minWorkers, runtime.GOMAXPROCS(0))
}

// run has a task run soon, on another goroutine or later on this one. It never blocks.
func (s *tasks) run(t task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, t)
	if s.reserved == 0 {
		s.wakeWorkerLocked()
	}
}

// wakeWorkerLocked has one more worker run tasks, if there may be one more.
func (s *tasks) wakeWorkerLocked() {
	if s.idle > 0 {
		s.idle--
		s.wake.Signal()
	} else if s.workers < s.mostWorkers() {
		s.workers++
		go s.work()
	}
}

// nextLocked takes the next task from the queue. It returns nil if there is none.
func (s *tasks) nextLocked() task {
	if s.next == len(s.queue) {
		return nil
	}
	t := s.queue[s.next]
	s.queue[s.next] = nil
	if s.next++; s.next == len(s.queue) {
		s.next = 0
		if s.queue = s.queue[:0]; cap(s.queue) > 1024 {
			s.queue = nil
		}
	}
	return t
}

// reserveInline reserves an inline turn. The caller must call runInline very soon, and must not block before.
func (s *tasks) reserveInline() {
	s.mu.Lock()
	s.reserved++
	s.mu.Unlock()
}

// runInline uses the turn that reserveInline reserved: it runs what came up, and hands the rest over. The caller holds no lock.
func (s *tasks) runInline() {
	for range maxInline {
		s.mu.Lock()
		t := s.nextLocked()
		s.mu.Unlock()
		if t == nil {
			break
		}
		t()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reserved--; s.next < len(s.queue) {
		s.wakeWorkerLocked()
	}
}

// work is a worker's goroutine.
func (s *tasks) work() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wake.L == nil {
		s.wake.L = &s.mu
	}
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
		if t(); s.modest {
			env.Yield()
		}
		s.mu.Lock()
	}
}

// close ends the workers when the queue is empty. Tasks that come later run all the same.
func (s *tasks) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed, s.idle = true, 0
	s.wake.Broadcast()
}

const (
	paceRequests = 16
	// quietInterval is the average time between two requests above which requests count as rare.
	quietInterval = 25 * time.Microsecond
)

// pace measures whether requests are rare, over the last paceRequests of them.
type pace struct {
	quiet atomic.Bool
	last  atomic.Int64 // when the measurement began, in nanoseconds
}

// note counts the n-th request.
func (p *pace) note(n int64, now time.Time) {
	if n%paceRequests == 0 {
		at := now.UnixNano()
		p.quiet.Store(at-p.last.Swap(at) > int64(paceRequests*quietInterval))
	}
}
