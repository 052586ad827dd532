package log

// Back-pressure
//
// All logs of a directory share the write queue and each sync, so a flood of appends delays all other appends in two ways: they wait
// for admission behind it, and then for a sync of its data. flow bounds both:
//
//   - Priority. Appends of followers and coordinators have a queue of their own, which is served first, and a window that is half again as
//     large. Followers that catch up could thus take all capacity, so waiting producers earn one byte per priorityWeight bytes of that class.
//   - Overtaking. While a class has no capacity, its small appends skip the queue, within an allowance of a quarter of the window
//     (resources.Overtaking). The allowance is renewed only when the class has capacity, so it cannot starve the queue.
//   - The window. The admitted bytes are limited to what the disk syncs in a short time (flowWindow).
//
// Each queue is FIFO, and a release wakes only the appends that it admits.

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/resources"
)

// minQueued is how many bytes may be admitted and not yet written when the disk is nearly full.
const minQueued = 2 << 20

// priorityWeight lets followers keep up with producers that saturate all nodes, up to a replication factor of 5.
const priorityWeight = 4

// flowClass is the priority of an append. The lowest value is served first.
type flowClass int

const (
	flowPriority flowClass = iota
	flowProducer
	numFlowClasses
)

// flow is the engine's back-pressure. Appends wait for its capacity before they take any lock.
type flow struct {
	usable      func(usesReserve bool) error
	maxUnsealed int64
	maxQueued   atomic.Int64 // limit of inFlight, for the free disk space
	window      flowWindow   // limit of inFlight + unsynced
	inFlight    atomic.Int64 // admitted, not yet written
	unsynced    atomic.Int64 // written with FlushAlways or flushDeferred, not yet synced
	unsealed    atomic.Int64 // in files that are not sealed, the active one included

	// congested is set while an append waits, or an allowance is partly used. Otherwise neither admission nor release takes mu.
	congested atomic.Bool
	mu        sync.Mutex
	queues    [numFlowClasses]list.List // of *flowWaiter
	overtaken [numFlowClasses]int64     // bytes
	credit    [numFlowClasses]int64     // bytes that the queue may admit although the class has no capacity
}

// flowRequest describes an append that asks for admission.
type flowRequest struct {
	bytes       int64
	backlog     int64 // estimate of the bytes that the caller is trying to append
	priority    bool  // it comes from a follower or a coordinator
	noWait      bool  // it is admitted whatever the capacity
	usesReserve bool  // it may be written to a full disk
}

type flowWaiter struct {
	bytes       int64
	usesReserve bool
	result      chan error
}

// init sets the limits. usable returns why the engine rejects an append, or nil.
func (f *flow) init(maxUnsealed, recentBytes int64, usable func(usesReserve bool) error) {
	f.usable = usable
	f.maxUnsealed = maxUnsealed
	f.window.init(recentBytes)
	f.maxQueued.Store(f.window.max)
}

// limitQueued keeps admitted appends from reaching far into the reserve. headroom is the free space above it.
func (f *flow) limitQueued(headroom int64) {
	f.maxQueued.Store(max(headroom/2, minQueued))
	f.wake()
}

// hasCapacity reports whether another append may be admitted. It ignores the size of that append, so a request that is
// larger than a limit is still admitted when the engine is idle.
func (f *flow) hasCapacity(class flowClass) bool {
	window := f.window.bytes.Load()
	maxQueued := f.maxQueued.Load()
	if class == flowPriority {
		window += window / 2
		maxQueued += maxQueued / 2
	}
	queued := f.inFlight.Load()
	return queued < maxQueued && queued+f.unsynced.Load() < window && f.unsealed.Load() < f.maxUnsealed
}

// admit waits until the append may be queued, and counts its bytes as in flight. It stops waiting when the engine rejects such appends.
func (f *flow) admit(r flowRequest) error {
	if err := f.usable(r.usesReserve); err != nil {
		return err
	}
	n, class := r.bytes, flowProducer
	if r.priority {
		class = flowPriority
	}
	if r.noWait || !f.congested.Load() && f.hasCapacity(class) {
		f.inFlight.Add(n)
		return nil
	}
	w, err := f.overtakeOrEnqueue(class, n, max(n, r.backlog), r.usesReserve)
	if w == nil {
		return err
	}
	return <-w.result
}

// overtakeOrEnqueue returns nil if the append need not wait.
func (f *flow) overtakeOrEnqueue(class flowClass, n, backlog int64, usesReserve bool) (*flowWaiter, error) {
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
		w := &flowWaiter{bytes: n, usesReserve: usesReserve, result: make(chan error, 1)}
		f.queues[class].PushBack(w)
		return w, nil
	}
	f.addAdmitted(class, n)
	return nil, nil
}

// addAdmitted counts n bytes as in flight. The lock is held.
func (f *flow) addAdmitted(class flowClass, n int64) {
	f.inFlight.Add(n)
	if class == flowPriority && f.queues[flowProducer].Len() > 0 {
		f.credit[flowProducer] += n / priorityWeight
	}
}

// grant admits the waiting appends for which there is capacity. The lock is held.
func (f *flow) grant() {
	congested := false
	for class := range numFlowClasses {
		q := &f.queues[class]
		if f.hasCapacity(class) {
			f.overtaken[class], f.credit[class] = 0, 0
		}
		for q.Len() > 0 {
			w := q.Front().Value.(*flowWaiter)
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

func (f *flow) wake() {
	if f.congested.Load() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.grant()
	}
}

// rejectWaiters fails the waiting appends that the engine no longer accepts.
func (f *flow) rejectWaiters() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for class := range f.queues {
		q := &f.queues[class]
		for next := q.Front(); next != nil; {
			element, w := next, next.Value.(*flowWaiter)
			next = next.Next()
			if err := f.usable(w.usesReserve); err != nil {
				q.Remove(element)
				w.result <- err
			}
		}
	}
}

// release releases n admitted bytes that will not be written.
func (f *flow) release(n int64) { f.written(n, 0) }

// written releases n admitted bytes, of which some count until they are synced.
func (f *flow) written(n, unsynced int64) {
	f.unsynced.Add(unsynced)
	f.inFlight.Add(-n)
	f.wake()
}

// synced records a sync that covered n such bytes. Only the syncer calls it.
func (f *flow) synced(n int64, took time.Duration) {
	f.window.observe(n, took)
	f.unsynced.Add(-n)
	f.wake()
}

func (f *flow) addUnsealed(n int64) { f.unsealed.Add(n) }

// sealed records that n bytes of WAL files have been sealed.
func (f *flow) sealed(n int64) {
	f.unsealed.Add(-n)
	f.wake()
}

// queuedBytes returns the bytes that are admitted and not yet written.
func (f *flow) queuedBytes() int64 { return f.inFlight.Load() }

// unsealedBytes returns the size of the WAL files that are not sealed, the active one included.
func (f *flow) unsealedBytes() int64 { return f.unsealed.Load() }

// windowBytes returns the current limit of the bytes that are admitted and not yet synced.
func (f *flow) windowBytes() int64 { return f.window.bytes.Load() }

// isCongested reports whether an append waits, or has recently overtaken others.
func (f *flow) isCongested() bool { return f.congested.Load() }
