package resources

import (
	"runtime"
	"sync/atomic"
)

// processors limits the running computations. It is global because all nodes of a process share Go's scheduler.
var processors = newTurnstile(runtime.GOMAXPROCS(0))

// Compute runs CPU-intensive client work, at most one function per processor at a time, in order of arrival. work must not block.
//
// Go's scheduler has no priorities. If hundreds of connections decompress batches at once, a heartbeat waits behind all of them at every
// goroutine switch, and the broker's session expires. Queuing the work here keeps the run queues short.
func Compute(work func()) { processors.run(work) }

// ReplicaFetchers returns the default number of replica fetchers for each other broker. A node can use one for every four processors
// and for every 256 MiB, because each receives and checks up to 10 MiB at a time. They are divided among the other brokers, so a large
// cluster, in which each broker sends little, has only one connection for each.
func ReplicaFetchers(processors int, budget Memory, brokers int) int {
	total := min(processors/4, int(budget/(256<<20)))
	return min(max(total/max(brokers-1, 1), 1), 8)
}

// turnstile is a semaphore that takes no lock while a slot is free.
type turnstile struct {
	callers atomic.Int64  // running or waiting
	turns   chan struct{} // passes a slot to a waiting caller; its capacity is the number of slots, so a send never blocks
}

func newTurnstile(slots int) *turnstile { return &turnstile{turns: make(chan struct{}, slots)} }

func (t *turnstile) run(work func()) {
	slots := int64(cap(t.turns))
	if t.callers.Add(1) > slots {
		<-t.turns
	}
	defer func() {
		if t.callers.Add(-1) >= slots {
			t.turns <- struct{}{}
		}
	}()
	work()
}
