// Package slots limits concurrent work for each key, such as a user, so that a slow key delays no other. It knows nothing of the work.
// Packages ldap and admin use it around the verification of passwords.
package slots

import "sync"

// PerKey is a semaphore for each key. It keeps no memory for a key that is not in use.
type PerKey[K comparable] struct {
	limit int

	mu   sync.Mutex
	keys map[K]*semaphore
}

type semaphore struct {
	taken chan struct{}
	users int // holders and waiters; guarded by PerKey.mu
}

// New returns a PerKey with limit slots for each key.
func New[K comparable](limit int) *PerKey[K] {
	return &PerKey[K]{limit: limit, keys: map[K]*semaphore{}}
}

// Acquire waits for a slot of key. It returns false if cancel is closed first. Otherwise the caller must call Release.
func (p *PerKey[K]) Acquire(key K, cancel <-chan struct{}) bool {
	p.mu.Lock()
	s := p.keys[key]
	if s == nil {
		s = &semaphore{taken: make(chan struct{}, p.limit)}
		p.keys[key] = s
	}
	s.users++
	p.mu.Unlock()
	select {
	case s.taken <- struct{}{}:
		return true
	case <-cancel:
		p.leave(key)
		return false
	}
}

// Release returns a slot of key.
func (p *PerKey[K]) Release(key K) { <-p.leave(key).taken }

func (p *PerKey[K]) leave(key K) *semaphore {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.keys[key]
	if s.users--; s.users == 0 {
		delete(p.keys, key)
	}
	return s
}
