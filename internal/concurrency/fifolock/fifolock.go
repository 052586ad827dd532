// Package fifolock provides a mutex that may be held while waiting for the clock, the disk or the network. Unlike sync.Mutex, it is granted in
// request order, a wait for it can be cancelled, and such a wait does not stop the virtual time of tests.
package fifolock

import (
	"context"
	"sync"
)

// Mutex is unlocked as a zero value. Any goroutine may unlock it.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits for the mutex.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// LockContext waits for the mutex until ctx ends, and reports whether it has locked it.
func (m *Mutex) LockContext(ctx context.Context) bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// TryLock locks the mutex if that needs no wait, and reports whether it has.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the mutex, which must be locked.
func (m *Mutex) Unlock() { <-m.slot() }

// IsLocked reports whether the mutex is held at this moment.
func (m *Mutex) IsLocked() bool { return len(m.slot()) > 0 }
