package resources

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
)

// ErrQueueFull is returned by [Semaphore.Acquire] for a key that has reached MaxPendingPerKey.
var ErrQueueFull = errors.New("too many pending requests")

// SemaphoreLimits are the limits of a [Semaphore].
type SemaphoreLimits struct {
	Slots            int // of all keys together; 0: unlimited
	SlotsPerKey      int // at least 1
	MaxPendingPerKey int // callers that hold a slot or wait for one; 0: unlimited
}

// Semaphore limits concurrent work, and gives each key, such as a principal or a host, at most a share of the slots.
//
// A caller first takes a slot of its key's share, and only then joins the common queue. The backlog of one key therefore waits in a queue of its
// own, where it does not delay other keys. A key uses memory only while it has callers.
type Semaphore[K comparable] struct {
	limits SemaphoreLimits
	slots  chan struct{}

	mu     sync.Mutex
	shares map[K]*keyShare
}

type keyShare struct {
	slots   chan struct{}
	pending int // guarded by Semaphore.mu
}

// NewSemaphore returns a semaphore whose slots are all free.
func NewSemaphore[K comparable](limits SemaphoreLimits) *Semaphore[K] {
	return &Semaphore[K]{limits: limits, slots: make(chan struct{}, cmp.Or(limits.Slots, math.MaxInt)), shares: map[K]*keyShare{}}
}

// Acquire waits for a slot. It fails with ErrQueueFull, or with the error of ctx. The caller must call release exactly once, and must not hold
// another slot while it waits, which could deadlock.
func (s *Semaphore[K]) Acquire(ctx context.Context, key K) (release func(), err error) {
	share := s.join(key)
	if share == nil {
		return nil, ErrQueueFull
	}
	if takeSlot(ctx, share.slots) {
		if takeSlot(ctx, s.slots) {
			return func() {
				<-s.slots
				<-share.slots
				s.leave(key, share)
			}, nil
		}
		<-share.slots
	}
	s.leave(key, share)
	return nil, ctx.Err()
}

// join counts a caller, and returns the share of its key, or nil if the key's queue is full.
func (s *Semaphore[K]) join(key K) *keyShare {
	s.mu.Lock()
	defer s.mu.Unlock()
	share := s.shares[key]
	if share == nil {
		share = &keyShare{slots: make(chan struct{}, s.limits.SlotsPerKey)}
		s.shares[key] = share
	}
	if limit := s.limits.MaxPendingPerKey; limit > 0 && share.pending == limit {
		return nil
	}
	share.pending++
	return share
}

func (s *Semaphore[K]) leave(key K, share *keyShare) {
	s.mu.Lock()
	defer s.mu.Unlock()
	share.pending--
	if share.pending == 0 {
		delete(s.shares, key)
	}
}

func takeSlot(ctx context.Context, slots chan<- struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
