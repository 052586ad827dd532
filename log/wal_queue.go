package log

import (
	"sync"

	"github.com/streambus/streambus/kafkaproto"
)

// item is an element of the write queue: batches of one log, or control records.
type item struct {
	log          *Log // nil for control records
	owner        *Log // for control records: the log whose next offset to roll back if the write fails
	data         []byte
	first, last  offset
	maxTime      int64
	epoch        kafkaproto.LeaderEpoch
	batches      uint32
	gap          uint32 // number of offsets without a record before first
	noSync       bool   // control records that need no sync under any flush policy
	unawaited    bool   // see Append.Unawaited
	writeThrough bool   // no sync follows soon, so the item must not stay in the ring
	next         int32  // index of the frame's next item, or noItem
	// build, if set, produces data. It is called after all earlier items are published, so that data describes the
	// state at the item's position in the WAL.
	build func() []byte
	done  func(error) // called when the item is written, or has failed
}

// queue holds the items that wait to be written. Its busy flag ensures that one goroutine writes at a time.
type queue struct {
	mu     sync.Mutex
	wake   sync.Cond // wakes the writer's goroutine
	items  []item
	spare  []item // an empty slice that is reused for the next items
	reject error  // fails every push during a rollback, and once the engine is closed or has failed
	closed bool
	busy   bool // a goroutine is writing a write group
	inline int  // bytes of the queued items that were pushed inline
}

// newQueue returns an empty queue.
func newQueue() *queue {
	q := &queue{}
	q.wake.L = &q.mu
	return q
}

// push adds an item. If it belongs to a log, the caller holds that log's lock.
func (q *queue) push(it item) error { return q.pushAll([]item{it}, false) }

// pushAll adds all items contiguously, or none. With inline set it does not wake the writer, so the caller must call
// Log.WriteInline or Log.LeaveForSync.
func (q *queue) pushAll(items []item, inline bool) error {
	q.mu.Lock()
	if q.reject != nil {
		err := q.reject
		q.mu.Unlock()
		return err
	}
	q.items = append(q.items, items...)
	if inline {
		q.inline += bytesOf(items)
	}
	wake := !q.busy && !inline
	q.mu.Unlock()
	if wake {
		q.wake.Signal()
	}
	return nil
}

// take waits until there are items and no goroutine is writing, and returns all items as a write group. The caller owns
// the write side and the slice until it calls release. take returns false when the queue is closed and empty.
func (q *queue) take() ([]item, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 || q.busy {
		if q.closed && !q.busy {
			return nil, false
		}
		q.wake.Wait()
	}
	return q.takeLocked(), true
}

// tryTake is take without waiting. It returns nil if the queue is empty, if another goroutine writes, or if more than maxBytes are queued. In
// the last case it wakes the writer's goroutine.
func (q *queue) tryTake(maxBytes int) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy || len(q.items) == 0 {
		return nil
	}
	if bytesOf(q.items) > maxBytes {
		q.wake.Signal()
		return nil
	}
	return q.takeLocked()
}

func bytesOf(items []item) (n int) {
	for i := range items {
		n += len(items[i].data)
	}
	return n
}

// inlineBytes is the size of the queued items that were pushed inline.
func (q *queue) inlineBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inline
}

// takeLocked takes all items and acquires the write side.
func (q *queue) takeLocked() []item {
	taken := q.items
	q.items, q.spare = resetSlice(q.spare), nil
	q.busy, q.inline = true, 0
	return taken
}

// release releases the write side, and the slice that take or tryTake returned. If more items were queued meanwhile, it
// wakes the writer's goroutine.
func (q *queue) release(taken []item) {
	clear(taken)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spare, q.busy = taken, false
	if len(q.items) > 0 || q.closed {
		q.wake.Signal()
	}
}

// setRejection makes push fail with err from now on, and removes and returns the queued items. A nil err enables push
// again, unless the queue is closed.
func (q *queue) setRejection(err error) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		if !q.closed {
			q.reject = nil
		}
		return nil
	}
	q.reject = err
	taken := append([]item(nil), q.items...)
	clear(q.items)
	q.items, q.inline = q.items[:0], 0
	return taken
}

// wakeWriter makes the writer's goroutine take the queued items.
func (q *queue) wakeWriter() { q.wake.Signal() }

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items) == 0
}

// close makes push fail with err. take returns false as soon as the queue is empty.
func (q *queue) close(err error) {
	q.mu.Lock()
	q.closed, q.reject = true, err
	q.mu.Unlock()
	q.wake.Signal()
}
