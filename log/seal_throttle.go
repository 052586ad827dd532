package log

// Sealing is throttled to leave CPU to clients. A file of small frames takes some tenths of a second to seal, and the
// replicas of a cluster fill their files at about the same time.

import (
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	// sealPauseFactor is the ratio of a pause to the preceding work. It can be large, because small frames fill a file
	// slowly.
	sealPauseFactor = 40
	// maxSealPause limits one pause. On a busy machine the measured time is mostly spent waiting for a processor, not
	// working.
	maxSealPause = 40 * time.Millisecond
)

// throttle returns the function that a seal calls after each slice of work. It pauses for sealPauseFactor times the
// duration of that work, or until the seal becomes urgent.
func (s *sealer) throttle() func() {
	clock := s.e.env.Clock
	began := clock.Now()
	return func() {
		if took := clock.Now().Sub(began); took > 0 {
			s.pause(min(sealPauseFactor*took, maxSealPause))
		}
		began = clock.Now()
	}
}

func (s *sealer) pause(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	env.WaitAtMost(s.e.env.Clock, &s.cond, d, s.isUrgent)
}

// isUrgent reports whether a goroutine is waiting for the current seal, or soon will be: appends block when the next
// file is full (flow). s.mu is held.
func (s *sealer) isUrgent() bool {
	nextFills := len(s.full) > 1 || s.e.flow.unsealed.Load() > s.e.opts.FileBytes*5/4
	return nextFills || s.waiting > 0 || len(s.jobs) > 0 || s.closed || s.e.Failed() != nil
}
