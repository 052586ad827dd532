package partition

import (
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// AppendTimes holds the timestamps of a traced append, in Unix nanoseconds. A stage that has not been reached is 0.
// They may be set after the append has completed.
type AppendTimes struct {
	Appended atomic.Int64 // the log has accepted the records
	Written  atomic.Int64
	Flushed  atomic.Int64
}

// flushWaiter is an append with AppendTimes whose records are not flushed yet. A partition remembers only the last one.
type flushWaiter struct {
	next  kafkaproto.Offset // the offset after its last record
	times *AppendTimes
}

// noteAppended records the append time, and registers the append so that the partition records its flush time.
func (t *AppendTimes) noteAppended(p *Partition, next kafkaproto.Offset) {
	now := p.manager.now()
	t.Appended.Store(now.UnixNano())
	w := &flushWaiter{next, t}
	p.mu.Lock()
	p.flushing = w
	p.mu.Unlock()
	flushed := p.log().Ends().Flushed // the flush may have preceded the registration
	p.mu.Lock()
	if p.flushing == w {
		w.flushedTo(flushed, now, &p.flushing)
	}
	p.mu.Unlock()
}

// flushedTo records the flush time and clears *slot if the records are flushed. Partition.mu is held.
func (w *flushWaiter) flushedTo(flushed kafkaproto.Offset, now time.Time, slot **flushWaiter) {
	if flushed >= w.next {
		w.times.Flushed.Store(now.UnixNano())
		*slot = nil
	}
}
