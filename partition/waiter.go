package partition

import (
	"slices"
	"sync/atomic"
)

// Waiter is a callback that partitions call when their high watermark, last stable offset, log start offset or leader
// changes. It is the equivalent of a watch in Kafka's fetch purgatory, and may wait on many partitions. To miss no
// change, use it in this order:
//
//  1. Call Wait on all partitions, and then read them.
//  2. Each time it fires, call Arm, and then read them again.
//  3. Finally, call Unwait on all partitions.
type Waiter struct {
	disarmed atomic.Bool // fired, and not armed since
	replica  bool        // it waits for new records in the log, as a follower does
	high     bool        // it waits for the high watermark
	oneTime  bool        // the partition removes it when it fires
	call     func()
}

// NewWaiter returns an armed waiter. fire is called at most once until the next call of Arm. It may be called from any
// goroutine, including the storage engine's, so it must not block. A last call may occur shortly after Unwait has
// returned.
func NewWaiter(fire func()) *Waiter { return &Waiter{call: fire, high: true} }

// NewReplicaWaiter returns a waiter for a follower's fetch. It fires for new records, a new log start offset or a
// change of leader, but not for a new high watermark.
func NewReplicaWaiter(fire func()) *Waiter { return &Waiter{call: fire, replica: true} }

// NewServingReplicaWaiter is NewReplicaWaiter for a follower that has consumers: it also fires when the high watermark has moved.
func NewServingReplicaWaiter(fire func()) *Waiter {
	return &Waiter{call: fire, replica: true, high: true}
}

// NewOneTimeWaiter is like NewWaiter for a single partition, except that the waiter needs no Unwait once it has fired.
func NewOneTimeWaiter(fire func()) *Waiter { return &Waiter{call: fire, high: true, oneTime: true} }

// Arm lets the waiter fire again.
func (w *Waiter) Arm() { w.disarmed.Store(false) }

func (w *Waiter) fire() { w.call() }

// Fire fires the waiter if it is armed. It is for events that do not come from a partition.
func (w *Waiter) Fire() {
	if w.disarmed.CompareAndSwap(false, true) {
		w.fire()
	}
}

// Wait registers w until Unwait is called. If this node does not lead the partition, it fires w immediately, because
// there may be no later change.
func (p *Partition) Wait(w *Waiter) {
	p.mu.Lock()
	p.waiters.all = append(p.waiters.all, w)
	if w.replica {
		p.waiters.replicas++
	}
	unavailable := p.unavailable != nil
	p.mu.Unlock()
	if unavailable && w.disarmed.CompareAndSwap(false, true) {
		w.fire()
	}
}

// Unwait undoes one call of Wait. It does nothing if w is not registered.
func (p *Partition) Unwait(w *Waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiters.all, w); i >= 0 {
		p.waiters.remove(i)
	}
}

// waiterList holds the waiters of a partition. Partition.mu guards it.
type waiterList struct {
	all      []*Waiter
	replicas int // how many of them are fetches of followers
}

// remove removes the waiter at index i by swapping in the last one.
func (l *waiterList) remove(i int) {
	if l.all[i].replica {
		l.replicas--
	}
	last := len(l.all) - 1
	l.all[i], l.all[last] = l.all[last], nil
	l.all = l.all[:last]
	if last == 0 {
		l.all = nil // an idle partition keeps no memory
	}
}

// disarm returns the armed waiters of consumers, of followers or of both, and disarms them. The caller fires them.
func (l *waiterList) disarm(consumers, replicas bool) (wake []*Waiter) {
	for i := 0; i < len(l.all); i++ {
		w := l.all[i]
		if (w.replica && replicas || w.high && consumers) && w.disarmed.CompareAndSwap(false, true) {
			if wake = append(wake, w); w.oneTime {
				l.remove(i)
				i--
			}
		}
	}
	return wake
}
