package log

// How sealing leaves the processors to others. A file of small frames takes some tenths of a second, and the replicas of a cluster fill theirs
// at about the same time.

import (
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	// sealRestFactor is how much longer than its stretch a rest is. Small frames fill a file slowly, so there is time.
	sealRestFactor = 40
	// longestRest bounds one rest. On a busy machine a stretch takes long because it had to wait, not because it has worked.
	longestRest = 40 * time.Millisecond
)

// rests returns the function that a seal calls after each stretch of work. It waits sealRestFactor times as long as the stretch took, or until
// the seal is needed.
func (s *sealer) rests() func() {
	clock := s.e.env.Clock
	began := clock.Now()
	return func() {
		if took := clock.Now().Sub(began); took > 0 {
			s.rest(min(sealRestFactor*took, longestRest))
		}
		began = clock.Now()
	}
}

func (s *sealer) rest(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	env.WaitAtMost(s.e.env.Clock, &s.cond, d, s.needed)
}

// needed tells whether anything waits for the current seal to end, or will soon: appends do when the next file is full (flow). s.mu is held.
func (s *sealer) needed() bool {
	nextFills := len(s.full) > 1 || s.e.flow.unsealed.Load() > s.e.opts.FileBytes*5/4
	return nextFills || s.waiting > 0 || len(s.jobs) > 0 || s.closed || s.e.Failed() != nil
}
