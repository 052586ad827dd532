package partition

import (
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// AppendTimes are the moments of an append that somebody wants to know, in nanoseconds since 1970; 0 for those that have not come. They can be set
// after the append was answered.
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

// noteAppended notes the time, and has the partition note when the records are flushed.
func (t *AppendTimes) noteAppended(p *Partition, next kafkaproto.Offset) {
	now := p.manager.now()
	t.Appended.Store(now.UnixNano())
	w := &flushWaiter{next, t}
	p.mu.Lock()
	p.flushing = w
	p.mu.Unlock()
	flushed := p.log().Ends().Flushed // they may have been flushed before the partition knew that somebody asks
	p.mu.Lock()
	if p.flushing == w {
		w.flushedTo(flushed, now, &p.flushing)
	}
	p.mu.Unlock()
}

// flushedTo notes the time if the records are flushed, and removes the waiter from its place. Partition.mu is held.
func (w *flushWaiter) flushedTo(flushed kafkaproto.Offset, now time.Time, place **flushWaiter) {
	if flushed >= w.next {
		w.times.Flushed.Store(now.UnixNano())
		*place = nil
	}
}
