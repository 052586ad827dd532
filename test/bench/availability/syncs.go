package main

import "sync/atomic"

// syncGate delays the fsync, fdatasync and msync calls of one node, and no other system call. Attaching strace would stop the node at
// every system call, which by itself causes outages on a busy machine.
type syncGate struct {
	delay   atomic.Int64 // nanoseconds
	delayed atomic.Int64 // number of calls
}
