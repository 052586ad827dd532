// Package pause measures the time in which this process did not run: SIGSTOP, a frozen container, a virtual machine's snapshot, or swapping.
//
// After a pause, every peer looks silent, although its messages may be waiting in a socket. So a timeout that blames a broker, a
// client or a disk counts only running time, which excludes the pauses. A time limit on this process's own rights, such as its
// lease, must never do that, because the other nodes may have kept running.
//
// A suspend, such as a machine's sleep, also stops the monotonic clock, so it takes nothing from a timeout. But it also leaves the lease
// and other evidence looking fresh, so their users must discard what is not after LastSuspend. A suspend shows as a forward step of the
// wall clock, which every reading of the time already contains. That includes each sleep that CLOCK_BOOTTIME counts, because the kernel
// adds it to both. A mere step looks the same, and costs only a wait for new evidence.
//
// A node wraps its clock with Watch, and its components pass that clock to the functions here. Any other clock has no pauses.
package pause

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	tickInterval = 250 * time.Millisecond
	// maxGap is how much of the time between two ticks counts as running time. A pause therefore takes at most that much
	// from a timeout, and the timeouts of a starved process still expire.
	maxGap = 2 * tickInterval
	// MaxGrace is the longest running time after a pause for which JustResumed is true. It covers a controller election and a heartbeat.
	MaxGrace = 4 * time.Second
	// minStep is the smallest difference between the progress of the wall clock and of the monotonic clock that counts as a step.
	minStep = 100 * time.Millisecond
)

// Clock is an env.Clock that also measures pauses. Its time and its timers are those of the clock that it wraps.
type Clock struct {
	env.Clock
	report func(time.Duration)
	last   atomic.Pointer[sample]

	reportSuspend atomic.Pointer[func(time.Duration)]

	mu       sync.Mutex
	timer    env.Timer // nil after Stop
	reported time.Duration
}

// sample is a moment at which the process was running.
type sample struct {
	at       time.Time
	paused   time.Duration // the total until then
	graceEnd time.Time

	lastSuspend time.Time // when it was detected
}

// wallStep returns how much further the wall clock has advanced between two readings than the monotonic clock.
func wallStep(from, to time.Time) time.Duration {
	return time.Duration(to.UnixNano()-from.UnixNano()) - to.Sub(from)
}

// next returns the sample that follows s.
func (s sample) next(now time.Time) sample {
	began := s.at.Add(maxGap)
	if length := now.Sub(began); length > 0 {
		unused := max(s.graceEnd.Sub(began), 0)
		s.graceEnd = now.Add(min(unused+length, MaxGrace))
		s.paused += length
	}
	if wallStep(s.at, now) >= minStep {
		s.graceEnd = now.Add(MaxGrace) // even the shortest suspend discards the lease
		s.paused++                     // see Read
		s.lastSuspend = now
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

// OnSuspend makes the clock call report after each suspend or forward step of the wall clock, with its length. The time is then after
// LastSuspend, even on a coarse clock, so that report can gather new evidence. report may block.
func (c *Clock) OnSuspend(report func(time.Duration)) { c.reportSuspend.Store(&report) }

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
	if length >= time.Microsecond { // more than the nanoseconds of suspends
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
		step := wallStep(last.at, now)
		stepped := step.Abs() >= minStep
		if !stepped && now.Sub(last.at) <= maxAge {
			return now, last
		}
		// time.Now reads the wall clock first. If the thread is descheduled before it reads the monotonic clock, the result looks like
		// a backward step, and the next one like a suspend.
		if stepped && wallStep(now, c.Now()) >= minStep {
			continue
		}
		next := last.next(now)
		swapped := c.last.CompareAndSwap(last, &next)
		if !swapped {
			continue
		}
		if report := c.reportSuspend.Load(); report != nil && step >= minStep {
			c.AfterFunc(time.Millisecond, func() { (*report)(step) })
		}
		return now, &next
	}
}

// Read returns the time, and the total length of the pauses before it. It takes no lock. A suspend counts as one nanosecond, so that
// the total identifies the last pause of either kind.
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
// That lasts for as long as the pause did, up to MaxGrace, and for MaxGrace after a suspend.
func JustResumed(clock env.Clock) bool {
	c, ok := clock.(*Clock)
	if !ok {
		return false
	}
	now, s := c.read(maxGap)
	return now.Before(s.graceEnd)
}

// LastSuspend returns when the process detected its last suspend, or the zero time. A time that is not after it may be much older than
// the monotonic clock shows. It takes no lock.
func LastSuspend(clock env.Clock) time.Time {
	c, ok := clock.(*Clock)
	if !ok {
		return time.Time{}
	}
	_, s := c.read(maxGap)
	return s.lastSuspend
}
