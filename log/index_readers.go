package log

import "sync"

// indexReaders orders the reads of an index before its close. Pebble panics if it is used afterwards, and the engine cannot wait for the
// goroutines that hold one of its logs, such as the background replica check. A read-write lock would deadlock, because scans nest.
type indexReaders struct {
	mu     sync.Mutex
	closed bool
	active sync.WaitGroup
}

// enter fails with ErrClosed once close has begun. Otherwise the caller must call leave.
func (r *indexReaders) enter() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return asStorageError(ErrClosed)
	}
	r.active.Add(1)
	return nil
}

func (r *indexReaders) leave() { r.active.Done() }

// close returns when the reads in progress have ended.
func (r *indexReaders) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.active.Wait()
}
