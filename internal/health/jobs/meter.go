package jobs

import (
	"sync"
	"time"
)

// maxFailures is the number of consecutive failed attempts from which a step is progress only if none of them got that far. A job that
// always fails at its last step would otherwise look busy.
const maxFailures = 2

// Meter counts the progress of a periodic job. The zero value is ready for use, and it is safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	progress int64
	pause    time.Duration
	failures int
	steps    int64 // of the current attempt
	furthest int64 // the most steps of those that have failed
}

// Advance records a step of an attempt.
func (m *Meter) Advance() { m.Pause(0) }

// Pause is Advance before an intended wait, which may last longer than Timeout.
func (m *Meter) Pause(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pause = d
	m.steps++
	if m.failures < maxFailures || m.steps > m.furthest {
		m.progress++
	}
}

// Finish records the end of an attempt. One that has found nothing to do has succeeded.
func (m *Meter) Finish(succeeded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.furthest = max(m.furthest, m.steps)
	m.steps = 0
	if !succeeded {
		m.failures++
		return
	}
	m.failures = 0
	m.furthest = 0
	m.pause = 0
	m.progress++
}

// Sample completes a sample of the job.
func (m *Meter) Sample(s Sample) Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.Periodic = true
	s.Progress += m.progress
	s.Delay = max(s.Delay, m.pause)
	return s
}
