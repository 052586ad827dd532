package log

import (
	"sync"

	"github.com/streambus/streambus/kafkaproto"
)

// item is an entry of the queue: batches of one log, or control records.
type item struct {
	log          *Log // nil for control records
	owner        *Log // with control records: the log whose next offset they move
	data         []byte
	first, last  offset
	maxTime      int64
	epoch        kafkaproto.LeaderEpoch
	batches      uint32
	gap          uint32 // offsets without a record before first
	lazy         bool   // control records that need no sync, whatever the policy
	unawaited    bool   // see Append.Unawaited
	writeThrough bool   // no sync follows soon, so it must not stay in the ring
	next         int32  // index of the frame's next item, or noItem
	// build returns data. It is called when everything before the item is published, so that data describes that place of the WAL.
	build func() []byte
	done  func(error) // called when the item is written, or has failed
}

// queue holds the items that wait to be written. With busy it makes sure that one goroutine writes at a time.
type queue struct {
	mu     sync.Mutex
	wake   sync.Cond // wakes the writer's goroutine
	items  []item
	spare  []item // empty, memory for the next items
	reject error  // why nothing can be pushed: a failed write is being undone, or the engine is closed or has failed
	closed bool
	busy   bool // a goroutine writes what it has taken
	inline int  // bytes of the queued items that were pushed inline
}

func newQueue() *queue {
	q := &queue{}
	q.wake.L = &q.mu
	return q
}

// push adds an item. If it belongs to a log, the caller holds that log's lock.
func (q *queue) push(it item) error { return q.pushAll([]item{it}, false) }

// pushAll adds all items, one behind the other, or none. With inline set it does not wake the writer: the caller must have them
// written (Log.WriteInline, Log.LeaveForSync).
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

// take waits until there are items and nobody writes, and takes them all. The caller owns the write side, and may use the slice, until it
// calls written. take returns false when the queue is closed and empty.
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

// takeLocked takes all items, and the write side with them.
func (q *queue) takeLocked() []item {
	taken := q.items
	q.items, q.spare = trim(q.spare), nil
	q.busy, q.inline = true, 0
	return taken
}

// written returns the write side, and the slice that take or tryTake returned. If more was queued meanwhile, it wakes the writer's goroutine.
func (q *queue) written(taken []item) {
	clear(taken)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spare, q.busy = taken, false
	if len(q.items) > 0 || q.closed {
		q.wake.Signal()
	}
}

// refuse makes push fail with err from now on, and returns what was queued. With a nil err push works again, unless the queue is closed.
func (q *queue) refuse(err error) []item {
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

// wakeWriter has the writer's goroutine take what is queued.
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
