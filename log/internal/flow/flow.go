// Package flow is the back-pressure of the storage engine: it decides when an append may enter the write queue. It counts bytes, and knows
// neither logs nor files. Log.Append calls Control.Admit, and the writer, the syncer and the sealer report their progress.
//
// All logs of a directory share the write queue and each sync, so a flood of appends delays all other appends in two ways: they wait
// for admission behind it, and then for a sync of its data. Control bounds both:
//
//   - Priority. Appends of followers and coordinators have a queue of their own, which is served first, and a window that is half again as
//     large. Followers that catch up could thus take all capacity, so waiting producers earn one byte per priorityWeight bytes of that class.
//   - Overtaking. While a class has no capacity, its small appends skip the queue, within an allowance of a quarter of the window
//     (resources.Overtaking). The allowance is renewed only when the class has capacity, so it cannot starve the queue.
//   - The window. The admitted bytes are limited to what the disk syncs in a short time (syncWindow).
//
// Each queue is FIFO, and a release wakes only the appends that it admits.
package flow

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
)

// minQueued is how many bytes may be admitted and not yet written when the disk is nearly full.
const minQueued = 2 << 20

// priorityWeight lets followers keep up with producers that saturate all nodes, up to a replication factor of 5.
const priorityWeight = 4

// priorityClass is the priority of an append. The lowest value is served first.
type priorityClass int

const (
	classPriority priorityClass = iota
	classProducer
	numClasses
)

// Control is the engine's back-pressure. Appends wait for its capacity before they take any lock.
type Control struct {
	usable      func(usesReserve bool) error
	maxUnsealed int64
	maxQueued   atomic.Int64 // limit of inFlight, for the free disk space
	window      syncWindow   // limit of inFlight + unsynced
	inFlight    atomic.Int64 // admitted, not yet written
	unsynced    atomic.Int64 // written with FlushAlways or flushDeferred, not yet synced
	unsealed    atomic.Int64 // in files that are not sealed, the active one included

	// congested is set while an append waits, or an allowance is partly used. Otherwise neither admission nor release takes mu.
	congested atomic.Bool
	mu        sync.Mutex
	queues    [numClasses]list.List // of *waiter
	overtaken [numClasses]int64     // bytes
	credit    [numClasses]int64     // bytes that the queue may admit although the class has no capacity
}

// Request describes an append that asks for admission.
type Request struct {
	Bytes       int64
	Backlog     int64 // estimate of the bytes that the caller is trying to append
	Priority    bool  // it comes from a follower or a coordinator
	NoWait      bool  // it is admitted whatever the capacity
	UsesReserve bool  // it may be written to a full disk
}

type waiter struct {
	bytes       int64
	usesReserve bool
	result      chan error
}

// Init sets the limits. usable returns why the engine rejects an append, or nil.
func (f *Control) Init(maxUnsealed, recentBytes int64, usable func(usesReserve bool) error) {
	f.usable = usable
	f.maxUnsealed = maxUnsealed
	f.window.init(recentBytes)
	f.maxQueued.Store(f.window.max)
}

// LimitQueued keeps admitted appends from reaching far into the reserve. headroom is the free space above it.
func (f *Control) LimitQueued(headroom int64) {
	f.maxQueued.Store(max(headroom/2, minQueued))
	f.wake()
}

// hasCapacity reports whether another append may be admitted. It ignores the size of that append, so a request that is
// larger than a limit is still admitted when the engine is idle.
func (f *Control) hasCapacity(class priorityClass) bool {
	window := f.window.bytes.Load()
	maxQueued := f.maxQueued.Load()
	if class == classPriority {
		window += window / 2
		maxQueued += maxQueued / 2
	}
	queued := f.inFlight.Load()
	return queued < maxQueued && queued+f.unsynced.Load() < window && f.unsealed.Load() < f.maxUnsealed
}

// Admit waits until the append may be queued, and counts its bytes as in flight. It stops waiting when the engine rejects such appends.
func (f *Control) Admit(r Request) error {
	if err := f.usable(r.UsesReserve); err != nil {
		return err
	}
	n, class := r.Bytes, classProducer
	if r.Priority {
		class = classPriority
	}
	if r.NoWait || !f.congested.Load() && f.hasCapacity(class) {
		f.inFlight.Add(n)
		return nil
	}
	w, err := f.overtakeOrEnqueue(class, n, max(n, r.Backlog), r.UsesReserve)
	if w == nil {
		return err
	}
	return <-w.result
}

// overtakeOrEnqueue returns nil if the append need not wait.
func (f *Control) overtakeOrEnqueue(class priorityClass, n, backlog int64, usesReserve bool) (*waiter, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.congested.Store(true) // before the counts are read: a concurrent release either is seen here, or calls grant
	defer f.grant()
	if err := f.usable(usesReserve); err != nil {
		return nil, err
	}
	allowance := min(f.window.bytes.Load(), f.maxQueued.Load(), f.maxUnsealed) / 4
	switch {
	case f.queues[class].Len() == 0 && f.hasCapacity(class):
	case f.overtaken[class]+n <= resources.Overtaking(allowance, backlog):
		f.overtaken[class] += n
	default:
		w := &waiter{bytes: n, usesReserve: usesReserve, result: make(chan error, 1)}
		f.queues[class].PushBack(w)
		return w, nil
	}
	f.addAdmitted(class, n)
	return nil, nil
}

// addAdmitted counts n bytes as in flight. The lock is held.
func (f *Control) addAdmitted(class priorityClass, n int64) {
	f.inFlight.Add(n)
	if class == classPriority && f.queues[classProducer].Len() > 0 {
		f.credit[classProducer] += n / priorityWeight
	}
}

// grant admits the waiting appends for which there is capacity. The lock is held.
func (f *Control) grant() {
	congested := false
	for class := range numClasses {
		q := &f.queues[class]
		if f.hasCapacity(class) {
			f.overtaken[class], f.credit[class] = 0, 0
		}
		for q.Len() > 0 {
			w := q.Front().Value.(*waiter)
			if w.bytes <= f.credit[class] {
				f.credit[class] -= w.bytes
			} else if !f.hasCapacity(class) {
				break
			}
			q.Remove(q.Front())
			f.addAdmitted(class, w.bytes)
			w.result <- nil
		}
		congested = congested || q.Len() > 0 || f.overtaken[class] > 0
	}
	f.congested.Store(congested)
}

func (f *Control) wake() {
	if f.congested.Load() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.grant()
	}
}

// RejectWaiters fails the waiting appends that the engine no longer accepts.
func (f *Control) RejectWaiters() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for class := range f.queues {
		q := &f.queues[class]
		for next := q.Front(); next != nil; {
			element, w := next, next.Value.(*waiter)
			next = next.Next()
			if err := f.usable(w.usesReserve); err != nil {
				q.Remove(element)
				w.result <- err
			}
		}
	}
}

// Release releases n admitted bytes that will not be written.
func (f *Control) Release(n int64) { f.Written(n, 0) }

// Written releases n admitted bytes, of which some count until they are synced.
func (f *Control) Written(n, unsynced int64) {
	f.unsynced.Add(unsynced)
	f.inFlight.Add(-n)
	f.wake()
}

// Synced records a sync that covered n such bytes. Only the syncer calls it.
func (f *Control) Synced(n int64, took time.Duration) {
	f.window.observe(n, took)
	f.unsynced.Add(-n)
	f.wake()
}

func (f *Control) AddUnsealed(n int64) { f.unsealed.Add(n) }

// Sealed records that n bytes of WAL files have been sealed.
func (f *Control) Sealed(n int64) {
	f.unsealed.Add(-n)
	f.wake()
}

// QueuedBytes returns the bytes that are admitted and not yet written.
func (f *Control) QueuedBytes() int64 { return f.inFlight.Load() }

// UnsealedBytes returns the size of the WAL files that are not sealed, the active one included.
func (f *Control) UnsealedBytes() int64 { return f.unsealed.Load() }

// WindowBytes returns the current limit of the bytes that are admitted and not yet synced.
func (f *Control) WindowBytes() int64 { return f.window.bytes.Load() }

// IsCongested reports whether an append waits, or has recently overtaken others.
func (f *Control) IsCongested() bool { return f.congested.Load() }
