package resources

import "runtime"

// processors holds a token for each running computation. It is global because all nodes of a process share Go's scheduler.
var processors = make(chan struct{}, runtime.GOMAXPROCS(0))

// Compute runs CPU-intensive client work, at most one function per processor at a time, in order of arrival. work must not block.
//
// Go's scheduler has no priorities. If hundreds of connections decompress batches at once, a heartbeat waits behind all of them at every
// goroutine switch, and the broker's session expires. Queuing the work here keeps the run queues short.
func Compute(work func()) {
	processors <- struct{}{}
	defer func() { <-processors }()
	work()
}
