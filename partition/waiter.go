package partition

import (
	"slices"
	"sync/atomic"
)

// Waiter has a function that partitions call when they have changed: the high watermark, the last stable offset, the log
// start offset or the leader. One Waiter may wait for many partitions. To miss no change,
// call in this order: Wait on all partitions, then read them; when fired, Arm, then read them again; at the end Unwait on all.
type Waiter struct {
	idle    atomic.Bool // fired, and not armed since
	replica bool        // it waits for written bytes
	high    bool        // it waits for the high watermark
	oneTime bool        // the partition forgets it when it fires
	call    func()
}

// NewWaiter makes an armed waiter. fire is called at most once until Arm is called, from any goroutine (the storage
// engine's too), so it must not block; it may be called for the last time shortly after Unwait has returned.
func NewWaiter(fire func()) *Waiter { return &Waiter{call: fire, high: true} }

// NewReplicaWaiter makes a waiter for a follower's fetch: it fires when new bytes are written, or the log start offset or the leadership
// has moved, not when the high watermark has.
func NewReplicaWaiter(fire func()) *Waiter { return &Waiter{call: fire, replica: true} }

// NewServingReplicaWaiter is NewReplicaWaiter for a follower that has consumers: it also fires when the high watermark has moved.
func NewServingReplicaWaiter(fire func()) *Waiter {
	return &Waiter{call: fire, replica: true, high: true}
}

// NewOneTimeWaiter makes a waiter for one partition, which needs no Unwait once it has fired. Else it is like NewWaiter's.
func NewOneTimeWaiter(fire func()) *Waiter { return &Waiter{call: fire, high: true, oneTime: true} }

// Arm lets the waiter fire again.
func (w *Waiter) Arm() { w.idle.Store(false) }

func (w *Waiter) fire() { w.call() }

// Fire is for something else that the waiter waits for, beside partitions.
func (w *Waiter) Fire() {
	if w.idle.CompareAndSwap(false, true) {
		w.fire()
	}
}

// Wait registers w until Unwait. If this node does not lead the partition, it fires w at once, because there may be no later change.
func (p *Partition) Wait(w *Waiter) {
	p.mu.Lock()
	p.waiters = append(p.waiters, w)
	if w.replica {
		p.replicas++
	}
	unavailable := p.unavailable != nil
	p.mu.Unlock()
	if unavailable && w.idle.CompareAndSwap(false, true) {
		w.fire()
	}
}

// Unwait ends one Wait. Without one it does nothing.
func (p *Partition) Unwait(w *Waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiters, w); i >= 0 {
		p.removeWaiter(i)
	}
}

// removeWaiter puts the last waiter in the place of another. p.mu is held.
func (p *Partition) removeWaiter(i int) {
	if p.waiters[i].replica {
		p.replicas--
	}
	last := len(p.waiters) - 1
	p.waiters[i], p.waiters[last] = p.waiters[last], nil
	p.waiters = p.waiters[:last]
	if last == 0 {
		p.waiters = nil // an idle partition keeps no memory
	}
}

// disarmWaiters returns the armed waiters of consumers, of followers or of both, and disarms them. The caller fires them. p.mu is held.
func (p *Partition) disarmWaiters(consumers, replicas bool) (wake []*Waiter) {
	for i := 0; i < len(p.waiters); i++ {
		w := p.waiters[i]
		if (w.replica && replicas || w.high && consumers) && w.idle.CompareAndSwap(false, true) {
			if wake = append(wake, w); w.oneTime {
				p.removeWaiter(i)
				i--
			}
		}
	}
	return wake
}
