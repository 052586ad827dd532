// Package iosched shares the disk and the processors between the WAL of a directory and its background tasks.
//
// A sync of the WAL waits for whatever the device has queued, and a request waits for a processor. So the tail latency of
// producers depends on the longest uninterrupted piece of background work, and their median on its share of the time. The
// Scheduler bounds both: tasks work in short slices of CPU time and small pieces of I/O, one task after the other, with a
// pause after each slice. The level (level.go) sets these sizes:
//
//   - It falls when syncs that overlap background I/O are slower than others (feedback.go), and when the processors are busy.
//   - It rises with the pressure of a task, which reports that the task is falling behind.
//   - A task that falls behind even without pauses gets further workers, while processors are spare (Task.Admits).
//   - Without appends there are no pauses.
//
// Tasks take turns by reserving time in a shared timetable, not by holding a lock. Their slices may therefore overlap a
// little, but a task that blocks, for example on a bad sector, delays no other.
//
// The writes of a copy grow with the device's latency (writes.go). Reads that a client waits for are not a task, and have a queue
// of their own (reads.go).
package iosched

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// idleTime is how long after the last append the directory counts as idle.
	idleTime = 250 * time.Millisecond
	// maxCharge is the most that one slice counts for. A longer one has mostly waited for something else.
	maxCharge = 8 * time.Millisecond
	// maxWait bounds one pause, however many tasks are waiting. A change of pressure takes effect after it.
	maxWait = 100 * time.Millisecond
)

// Scheduler schedules the background tasks of one directory. Its methods may be called concurrently.
type Scheduler struct {
	WAL   WAL
	Reads Reads

	clock    env.Clock
	appended func() int64
	closed   chan struct{}
	cpuBusy  atomic.Bool
	paused   atomic.Int64 // total time in pauses
	feedback feedback
	writes   writeMeter

	mu           sync.Mutex
	next         time.Time // end of the last reservation
	lastAppended int64
	lastAppendAt time.Time // when a change of appended was last noticed
}

// New returns a Scheduler. appended returns the bytes that have been appended to the WAL.
func New(clock env.Clock, appended func() int64) *Scheduler {
	s := &Scheduler{clock: clock, appended: appended, closed: make(chan struct{})}
	s.WAL.clock = clock
	s.Reads.s = s
	s.feedback.level.Store(int32(initialLevel))
	return s
}

// Close ends all current and future pauses. It must be called once.
func (s *Scheduler) Close() { close(s.closed) }

// SetCPUBusy reports whether the processors are near their limit.
func (s *Scheduler) SetCPUBusy(busy bool) { s.cpuBusy.Store(busy) }

// CPUBusy returns the last value of SetCPUBusy.
func (s *Scheduler) CPUBusy() bool { return s.cpuBusy.Load() }

// ObserveSync reports a completed sync of the WAL. Calls must not overlap.
func (s *Scheduler) ObserveSync(took time.Duration) { s.feedback.observe(took) }

// Paused returns the total time that tasks have paused.
func (s *Scheduler) Paused() time.Duration { return time.Duration(s.paused.Load()) }

// level returns the level for a task with the given pressure.
func (s *Scheduler) level(pressure float64) level {
	base := level(s.feedback.level.Load())
	if s.isIdle() {
		base = idleLevel
	} else if s.cpuBusy.Load() {
		base = min(base, busyCPULevel)
	}
	return base.raise(pressure)
}

func (s *Scheduler) isIdle() bool {
	appended, now := s.appended(), s.clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if appended != s.lastAppended {
		s.lastAppended, s.lastAppendAt = appended, now
	}
	return now.Sub(s.lastAppendAt) >= idleTime
}

// pause waits after a slice of work until the task's next turn. It reserves that turn for a slice of the same length.
func (s *Scheduler) pause(worked time.Duration, l level) {
	worked = min(worked, maxCharge)
	rest := l.pauseAfter(worked)
	if rest == 0 {
		return
	}
	now := s.clock.Now()
	s.mu.Lock()
	wait := min(max(rest, s.next.Sub(now)), maxWait)
	s.next = now.Add(wait + worked + rest)
	s.mu.Unlock()
	s.wait(wait)
}

func (s *Scheduler) wait(d time.Duration) {
	timer := s.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		s.paused.Add(int64(d))
	case <-s.closed:
	}
}
