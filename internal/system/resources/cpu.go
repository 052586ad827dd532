package resources

import (
	"math/bits"
	"runtime"
	"sync"
	"sync/atomic"
)

// processors limits the running computations. It is global because all nodes of a process share Go's scheduler.
var processors = newTurnstile(runtime.GOMAXPROCS(0))

// Compute runs CPU-intensive client work on an input of the given size, at most one function per processor at a time. Work of similar
// size runs in order of arrival, so a small batch does not wait behind a flood of large ones. work must not block.
//
// Go's scheduler has no priorities. If hundreds of connections decompress batches at once, a heartbeat waits behind all of them at every
// goroutine switch, and the broker's session expires. Queuing the work here keeps the run queues short.
func Compute(bytes int, work func()) { processors.run(bytes, work) }

// ReplicaFetchers returns the default number of replica fetchers for each other broker. A node can use one for every four processors
// and for every 256 MiB, because each receives and checks up to 10 MiB at a time. They are divided among the other brokers, so a large
// cluster, in which each broker sends little, has only one connection for each.
func ReplicaFetchers(processors int, budget Memory, brokers int) int {
	total := min(processors/4, int(budget/(256<<20)))
	return min(max(total/max(brokers-1, 1), 1), 8)
}

// sizeClasses is the number of queues of a turnstile: below 1 KiB, then one for each fourfold size, and from 256 KiB.
const sizeClasses = 6

// turnstile is a semaphore that takes no lock while a slot is free. Callers wait in a queue for their size, and the queues take turns.
type turnstile struct {
	slots   int64
	callers atomic.Int64 // running or waiting

	// A channel serves its receivers in order. None is made on demand, because tests in different synctest bubbles share them.
	queues [sizeClasses]chan struct{}

	mu      sync.Mutex
	waiting [sizeClasses]int
	last    int // the queue that was served last
	spare   int // slots that were passed on before their caller had joined a queue
}

func newTurnstile(slots int) *turnstile {
	t := &turnstile{slots: int64(slots)}
	for class := range t.queues {
		t.queues[class] = make(chan struct{}, slots) // so that passSlot never blocks
	}
	return t
}

func (t *turnstile) run(bytes int, work func()) {
	if t.callers.Add(1) > t.slots {
		t.wait(min((bits.Len(uint(bytes)>>10)+1)/2, sizeClasses-1))
	}
	defer func() {
		if t.callers.Add(-1) >= t.slots {
			t.passSlot()
		}
	}()
	work()
}

func (t *turnstile) wait(class int) {
	t.mu.Lock()
	if t.spare > 0 {
		t.spare--
		t.mu.Unlock()
		return
	}
	t.waiting[class]++
	t.mu.Unlock()
	<-t.queues[class]
}

func (t *turnstile) passSlot() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for range sizeClasses {
		t.last = (t.last + 1) % sizeClasses
		if t.waiting[t.last] > 0 {
			t.waiting[t.last]--
			t.queues[t.last] <- struct{}{}
			return
		}
	}
	t.spare++
}
