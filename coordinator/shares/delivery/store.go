package delivery

import (
	"math"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// transition changes the state of a span, and queues the change for the next write. A span that would become Available
// at the delivery limit is archived instead. If there is a cause and the group has a dead-letter queue, it first passes
// through Archiving.
func (d *Delivery) transition(s *span, state shares.DeliveryState, cause Cause) {
	if state == shares.Available && int(s.count) >= d.o.MaxDeliveries {
		state, cause = shares.Archived, TooOften
	}
	if s.cause = cause; cause != 0 && d.o.Letters {
		state = shares.Archiving
	}
	if s.state = state; state.Done() && d.parks() {
		d.queueWrite(completedBatch(s))
		return
	}
	d.queueWrite(shares.Batch{First: s.first, Last: s.last, State: state, Count: s.count})
}

// queueWrite adds a batch to the next write.
func (d *Delivery) queueWrite(b shares.Batch) {
	d.dirty = true
	if n := len(d.batches); n > 0 {
		if last := &d.batches[n-1]; last.Last == b.First-1 && last.State == b.State && last.Count == b.Count {
			last.Last = b.Last
			return
		}
	}
	d.batches = append(d.batches, b)
}

// TakeWrite returns the next change to persist. It returns false if there is none, or if a write is in flight. After a
// change was returned, the caller must report the result with Written.
func (d *Delivery) TakeWrite() (c shares.Change, ok bool) {
	if d.writing || !d.dirty {
		return c, false
	}
	// The start offset and completed count, assuming that this write succeeds.
	c.Start = min(d.end, d.firstParked())
	incomplete := d.waiting.records + d.blocked.records
	for i := range d.spans {
		if s := &d.spans[i]; !s.state.Done() {
			c.Start = min(c.Start, s.first)
			incomplete += int64(s.last-s.first) + 1
		}
	}
	c.CompleteCount = int32(min(int64(d.end-c.Start)-incomplete, math.MaxInt32))
	for _, b := range d.batches {
		if b.First = max(b.First, c.Start); b.First <= b.Last {
			c.Batches = append(c.Batches, b)
		}
	}
	d.batches, d.sent = d.sent[:0], d.batches
	d.dirty, d.writing, d.sentStart = false, true, c.Start
	d.nextWrite++
	return c, true
}

// Written reports the result of the write in flight, and returns its number. If it failed, the records that were
// acknowledged with it revert to Acquired, and any of their locks that have run out in the meantime expire. For ordered groups, see
// locks.go.
func (d *Delivery) Written(now time.Time, ok bool) int64 {
	write := d.nextWrite - 1
	switch d.writing = false; {
	case ok:
		if d.storedStart = d.sentStart; d.keys != nil {
			d.freeKeys(d.sent)
		}
	case d.keys != nil:
		d.retryWrite(write)
	case d.parks():
		d.repeatWrite(d.sent)
	}
	for i := range d.spans {
		s := &d.spans[i]
		if s.pendingWrite != write {
			continue
		}
		switch s.pendingWrite = 0; {
		case !ok:
			s.state, s.cause = shares.Acquired, 0
		case s.state == shares.Acquired: // the write may have outlasted the lock, which must hold until RestartLocks
			s.lockExpiry = now.Add(d.o.LockFor)
		default:
			s.member, s.lockExpiry = "", time.Time{}
			if !s.handedBack {
				d.beginBackoff(now, s)
			}
		}
		s.handedBack = false
	}
	d.coalesce()
	if !ok {
		d.Expire(now)
	}
	return write
}

// Cause is the reason why a record is archived without having been accepted.
type Cause int8

// The causes of a dead letter. TooOften means that the record has reached the delivery limit.
const (
	Rejected  Cause = 1
	TooOften  Cause = 2
	Malformed Cause = 3 // the record's batch cannot be decoded
)

// Letter is a range of records that must be written to the dead-letter queue (KIP-1191).
type Letter struct {
	First, Last kafkaproto.Offset
	Count       int16
	Cause       Cause
}

// TakeLetters returns the ranges that need dead-letter records, and returns each only once. The caller must call Sent
// for each.
func (d *Delivery) TakeLetters() (out []Letter) {
	for i := range d.spans {
		if s := &d.spans[i]; s.state == shares.Archiving && s.pendingWrite == 0 && !s.sending {
			if s.sending = true; s.cause == 0 { // archived by a previous leader; the cause is not persisted
				switch {
				case s.count == 0:
					s.cause = Malformed
				case int(s.count) >= d.o.MaxDeliveries:
					s.cause = TooOften
				default:
					s.cause = Rejected
				}
			}
			out = append(out, Letter{First: s.first, Last: s.last, Count: s.count, Cause: s.cause})
		}
	}
	return out
}

// Sent archives a range whose dead-letter records were written or dropped.
func (d *Delivery) Sent(l Letter) {
	spans := d.between(max(l.First, d.start), min(l.Last, d.end-1))
	for i := range spans {
		if s := &spans[i]; s.state == shares.Archiving && s.sending {
			d.transition(s, shares.Archived, 0)
			s.sending = false
		}
	}
	d.coalesce()
}
