package taskpool

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func poolFor(processors int) *Pool {
	p := &Pool{}
	p.once.Do(func() { p.init(processors) })
	return p
}

func (p *Pool) workers() (n int) {
	for i := range p.shards {
		s := &p.shards[i]
		s.mu.Lock()
		n += s.workers
		s.mu.Unlock()
	}
	return n
}

func TestLastingBacklogDoesNotGrowTheQueue(t *testing.T) {
	const backlog = 100
	var s shard
	ran := 0
	for i := range 100 * backlog {
		s.pushLocked(func() {
			if ran != i {
				t.Fatalf("task %d ran in place %d", i, ran)
			}
			ran++
		})
		if i >= backlog {
			s.nextLocked()()
		}
	}
	if cap(s.queue) > 5*backlog {
		t.Errorf("space for %d tasks, with a backlog of %d", cap(s.queue), backlog)
	}
}

func TestInlineTurnRunsQueuedTasks(t *testing.T) { testwait.Bubble(t, testInlineTurn) }

func testInlineTurn(t *testing.T) {
	s := poolFor(shardWorkers) // one queue, so that tasks start in order
	defer s.Close()
	ran := make(chan struct{}, 100)
	job := func() { ran <- struct{}{} }
	s.Run(job)
	<-ran
	synctest.Wait() // a worker that is not idle yet would take the next task
	s.ReserveInline()
	s.ReserveInline()
	s.Run(func() {
		job()
		s.Run(job) // a task may add another one
	})
	if len(ran) != 0 {
		t.Error("a task ran before the inline turn")
	}
	s.RunInline()
	if len(ran) != 2 {
		t.Error("the first inline turn must run everything")
	}
	s.Run(job)
	s.RunInline()
	if len(ran) != 3 {
		t.Error("the second inline turn was still reserved")
	}
	s.ReserveInline()
	hold := make(chan struct{})
	for range maxInline {
		s.Run(job)
	}
	for range 3 {
		s.Run(func() { <-hold; job() }) // more tasks than one inline turn runs
	}
	s.RunInline()
	if len(ran) != 3+maxInline {
		t.Errorf("the inline turn ran %d tasks, want %d", len(ran)-3, maxInline)
	}
	close(hold)
	for range 3 + maxInline + 3 {
		<-ran
	}
	s.Run(job)
	<-ran // no inline turn is reserved any more
}

func TestInlineTurnLeavesNoTaskInAnyShard(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := poolFor(16)
		defer s.Close()
		var ran atomic.Int64
		s.ReserveInline()
		for range 100 {
			s.Run(func() { ran.Add(1) })
		}
		if synctest.Wait(); ran.Load() != 0 {
			t.Error("a task ran before the inline turn")
		}
		s.RunInline()
		if synctest.Wait(); ran.Load() != 100 {
			t.Errorf("%d tasks ran", ran.Load())
		}
	})
}

func TestTasksAfterCloseStillRun(t *testing.T) {
	var s Pool
	ran := make(chan struct{})
	s.Run(func() { ran <- struct{}{} })
	<-ran
	s.Close()
	s.Run(func() { ran <- struct{}{} })
	<-ran
	for s.workers() > 0 {
		runtime.Gosched()
	}
}

func TestNoTaskIsLost(t *testing.T) {
	s := poolFor(16)
	defer s.Close()
	var ran atomic.Int64
	const goroutines, each = 8, 2000
	done := make(chan struct{}, goroutines)
	all := make(chan struct{})
	for range goroutines {
		go func() {
			for i := range each {
				if i%3 > 0 {
					s.ReserveInline()
				}
				s.Run(func() {
					if ran.Add(1) == goroutines*each {
						close(all)
					}
				})
				if i%3 > 0 {
					s.RunInline()
				}
			}
			done <- struct{}{}
		}()
	}
	for range goroutines {
		<-done
	}
	<-all
}

func TestBackgroundTasksLeaveHalfOfTheProcessors(t *testing.T) {
	s := Pool{Background: true}
	defer s.Close()
	hold, ran := make(chan struct{}), make(chan struct{}, 1000)
	for range cap(ran) {
		s.Run(func() { <-hold; ran <- struct{}{} })
	}
	if want := max(runtime.GOMAXPROCS(0)/2, 1); s.workers() != want {
		t.Errorf("%d workers, want %d", s.workers(), want)
	}
	close(hold)
	for range cap(ran) {
		<-ran
	}
}

func TestRateFollowsTheRequestInterval(t *testing.T) {
	var r Rate
	now := time.Unix(1, 0)
	for _, interval := range []time.Duration{2 * lowRateInterval, lowRateInterval / 2, 2 * lowRateInterval} {
		for n := range int64(rateWindow) {
			now = now.Add(interval)
			r.Observe(n+1, now)
		}
		if r.Low() != (interval > lowRateInterval) {
			t.Errorf("Low is %v with a request every %v", r.Low(), interval)
		}
	}
}
