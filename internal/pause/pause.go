// Package pause measures the time in which this process did not run: SIGSTOP, a frozen container, a virtual machine's snapshot, or swapping.
//
// After a pause, every peer looks silent, although its messages may be waiting in a socket. So a timeout that blames a broker, a
// client or a disk counts only running time, which excludes the pauses. A time limit on this process's own rights, such as its
// lease, must never do that, because the other nodes may have kept running.
//
// A node wraps its clock with Watch, and its components pass that clock to the functions here. Any other clock has no pauses.
package pause

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	tickInterval = 250 * time.Millisecond
	// maxGap is how much of the time between two ticks counts as running time. A pause therefore takes at most that much
	// from a timeout, and the timeouts of a starved process still expire.
	maxGap = 2 * tickInterval
	// MaxGrace is the longest running time after a pause for which JustResumed is true. It covers a controller election and a heartbeat.
	MaxGrace = 4 * time.Second
)

// Clock is an env.Clock that also measures pauses. Its time and its timers are those of the clock that it wraps.
type Clock struct {
	env.Clock
	report func(time.Duration)
	last   atomic.Pointer[sample]

	mu       sync.Mutex
	timer    env.Timer // nil after Stop
	reported time.Duration
}

// sample is a moment at which the process was running.
type sample struct {
	at       time.Time
	paused   time.Duration // the total until then
	graceEnd time.Time
}

// next returns the sample that follows s.
func (s sample) next(now time.Time) sample {
	began := s.at.Add(maxGap)
	if length := now.Sub(began); length > 0 {
		unused := max(s.graceEnd.Sub(began), 0)
		s.graceEnd = now.Add(min(unused+length, MaxGrace))
		s.paused += length
	}
	s.at = now
	return s
}

// Watch measures pauses until Stop. It calls report after each one, with its approximate length. report may block.
func Watch(clock env.Clock, report func(time.Duration)) *Clock {
	c := &Clock{Clock: clock, report: report}
	now := clock.Now()
	c.last.Store(&sample{at: now, graceEnd: now})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = clock.AfterFunc(tickInterval, c.tick)
	return c
}

// Stop ends the measurement. The clock's users must have stopped, because idle time looks like a pause afterwards.
func (c *Clock) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
}

func (c *Clock) tick() {
	c.mu.Lock()
	_, s := c.read(0)
	length := s.paused - c.reported
	c.reported = s.paused
	if c.timer != nil {
		c.timer.Reset(tickInterval)
	}
	c.mu.Unlock()
	if length > 0 {
		c.report(length + maxGap)
	}
}

// read returns the time, and a sample that is at most maxAge older.
//
// All overdue timers fire at once when a process resumes, so a reader cannot wait for the tick: the first one records the
// pause. It loads the sample before it reads the time, so that the sample never includes a pause after that time.
func (c *Clock) read(maxAge time.Duration) (time.Time, *sample) {
	for {
		last := c.last.Load()
		now := c.Now()
		if now.Sub(last.at) <= maxAge {
			return now, last
		}
		next := last.next(now)
		if c.last.CompareAndSwap(last, &next) {
			return now, &next
		}
	}
}

// Read returns the time, and the total length of the pauses before it. It takes no lock.
func Read(clock env.Clock) (now time.Time, paused time.Duration) {
	c, ok := clock.(*Clock)
	if !ok {
		return clock.Now(), 0
	}
	now, s := c.read(maxGap)
	return now, s.paused
}

// RunningTime returns a time that does not advance during pauses. It is comparable only with other results of RunningTime.
func RunningTime(clock env.Clock) time.Time {
	now, paused := Read(clock)
	return now.Add(-paused)
}

// JustResumed reports whether a pause has ended so recently that the process's view of its peers may still be outdated.
// That lasts for as long as the pause did, up to MaxGrace.
func JustResumed(clock env.Clock) bool {
	c, ok := clock.(*Clock)
	if !ok {
		return false
	}
	now, s := c.read(maxGap)
	return now.Before(s.graceEnd)
}
