package log

import (
	"sync"
	"sync/atomic"
)

// maxInFlight is how many bytes may be admitted and not yet written. With FlushAlways, bytes that are not yet synced count too.
const maxInFlight = 64 << 20

// minQueued is how many bytes may be admitted and not yet written when the disk is nearly full.
const minQueued = 2 << 20

// flow is the engine's back-pressure. Appends wait for its capacity before they take any lock.
type flow struct {
	maxUnsealed int64
	maxQueued   atomic.Int64 // limit of inFlight
	inFlight    atomic.Int64 // admitted, not yet written
	unsynced    atomic.Int64 // written with FlushAlways, not yet synced
	unsealed    atomic.Int64 // in files that are not sealed, the active one included
	waiters     atomic.Int32
	mu          sync.Mutex
	cond        sync.Cond
}

func (f *flow) init(maxUnsealed int64) {
	f.maxUnsealed = maxUnsealed
	f.maxQueued.Store(maxInFlight)
	f.cond.L = &f.mu
}

// limitQueued keeps admitted appends from reaching far into the reserve. headroom is the free space above it.
func (f *flow) limitQueued(headroom int64) { f.maxQueued.Store(max(headroom/2, minQueued)) }

// hasCapacity reports whether another append may be admitted. It ignores the size of that append, so a request that is
// larger than a limit is still admitted when the engine is idle.
func (f *flow) hasCapacity() bool {
	queued := f.inFlight.Load()
	return queued < f.maxQueued.Load() && queued+f.unsynced.Load() < maxInFlight && f.unsealed.Load() < f.maxUnsealed
}

// admit waits for capacity, and counts n bytes as in flight. It stops waiting when usable returns an error.
func (f *flow) admit(n int, usable func() error) error {
	if !f.hasCapacity() {
		if err := f.wait(usable); err != nil {
			return err
		}
	}
	f.inFlight.Add(int64(n))
	return nil
}

func (f *flow) wait(usable func() error) error {
	f.waiters.Add(1)
	defer f.waiters.Add(-1)
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.hasCapacity() {
		if err := usable(); err != nil {
			return err
		}
		f.cond.Wait()
	}
	return nil
}

func (f *flow) wake() {
	if f.waiters.Load() > 0 {
		f.wakeAll()
	}
}

func (f *flow) wakeAll() {
	f.mu.Lock()
	f.cond.Broadcast()
	f.mu.Unlock()
}

// release releases n admitted bytes that are written or have failed.
func (f *flow) release(n int64) {
	f.inFlight.Add(-n)
	f.wake()
}

func (f *flow) addUnsealed(n int64) { f.unsealed.Add(n) }

// sealed records that n bytes of WAL files have been sealed.
func (f *flow) sealed(n int64) {
	f.unsealed.Add(-n)
	f.wake()
}

// setUnsynced sets how many bytes of FlushAlways wait for a sync.
func (f *flow) setUnsynced(n int64) {
	f.unsynced.Store(n)
	f.wake()
}
