package log

// Sealing is throttled to leave CPU to clients. A file of small frames takes some tenths of a second, and the replicas of a cluster fill theirs
// at about the same time.

import (
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	// sealPauseFactor is how much longer than the preceding work a pause is. Small frames fill a file slowly, so there is time.
	sealPauseFactor = 40
	// maxSealPause limits one pause. On a busy machine a stretch takes long because it had to wait, not because it has worked.
	maxSealPause = 40 * time.Millisecond
)

// throttle returns the function that a seal calls after each stretch of work. It waits sealPauseFactor times as long as the stretch took, or until
// the seal is needed.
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
	env.WaitAtMost(s.e.env.Clock, &s.cond, d, s.needed)
}

// needed tells whether anything waits for the current seal to end, or will soon: appends do when the next file is full (flow). s.mu is held.
func (s *sealer) needed() bool {
	nextFills := len(s.full) > 1 || s.e.flow.unsealed.Load() > s.e.opts.FileBytes*5/4
	return nextFills || s.waiting > 0 || len(s.jobs) > 0 || s.closed || s.e.Failed() != nil
}
