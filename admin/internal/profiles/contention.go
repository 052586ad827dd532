package profiles

import (
	"runtime"
	"sync"
	"time"
)

const (
	mutexFraction = 10                     // one in so many contended unlocks is sampled
	blockRate     = 100 * time.Microsecond // one sample for so much time spent blocked
)

// samplers enable the mutex and block profiles, which cost CPU, only while a request with the seconds parameter collects them.
var samplers = map[string]*sampler{
	"mutex": {enable: func() func() {
		previous := runtime.SetMutexProfileFraction(mutexFraction)
		return func() { runtime.SetMutexProfileFraction(previous) }
	}},
	"block": {enable: func() func() {
		runtime.SetBlockProfileRate(int(blockRate))
		return func() { runtime.SetBlockProfileRate(0) } // the runtime does not expose the previous rate
	}},
}

// sampler keeps a profile enabled until the last of several overlapping requests ends.
type sampler struct {
	enable func() (disable func())

	mu       sync.Mutex
	requests int
	disable  func()
}

func (s *sampler) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests++; s.requests == 1 {
		s.disable = s.enable()
	}
}

func (s *sampler) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests--; s.requests == 0 {
		s.disable()
	}
}
