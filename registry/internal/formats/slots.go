package formats

import (
	"context"
	"runtime"
	"runtime/debug"
	"sync"
)

// ParserSlots bounds the processors and memory that the process uses for parsing and comparing. The registry, the REST proxy and the console
// all take their slots from it. It is sized on first use, after the node has set the runtime's memory limit.
var ParserSlots = sync.OnceValue(func() *Slots { return NewSlots(slotCount(runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1))) })

// memoryPerSlot is several times what the largest new schema needs.
const memoryPerSlot = 512 << 20

func slotCount(processors int, memoryLimit int64) int {
	return int(max(2, min(int64(processors/2), memoryLimit/memoryPerSlot)))
}

// Slots is a semaphore of which one principal gets at most half. A principal's other requests wait in a queue of their own, so they do not
// delay other principals.
type Slots struct {
	taken chan struct{}

	mu     sync.Mutex
	shares map[string]*share
}

type share struct {
	taken chan struct{}
	users int // holding or waiting
}

// NewSlots returns n free slots.
func NewSlots(n int) *Slots {
	return &Slots{taken: make(chan struct{}, n), shares: map[string]*share{}}
}

// Acquire waits for a slot until ctx ends. The caller must not hold another one.
func (s *Slots) Acquire(ctx context.Context, principal string) (release func(), err error) {
	own := s.addUsers(principal, 1)
	if take(ctx, own.taken) {
		if take(ctx, s.taken) {
			return func() {
				<-s.taken
				<-own.taken
				s.addUsers(principal, -1)
			}, nil
		}
		<-own.taken
	}
	s.addUsers(principal, -1)
	return nil, ctx.Err()
}

func (s *Slots) addUsers(principal string, n int) *share {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.shares[principal]
	if own == nil {
		own = &share{taken: make(chan struct{}, max(1, cap(s.taken)/2))}
		s.shares[principal] = own
	}
	if own.users += n; own.users == 0 {
		delete(s.shares, principal)
	}
	return own
}

func take(ctx context.Context, semaphore chan<- struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
