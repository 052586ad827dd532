package delivery

import (
	"math"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// With a backoff, a few records wait for minutes while millions complete after them. Kafka's window, the distance from
// the start offset, would stop the partition. Three things differ instead:
//
//   - Available records are parked: they move from the spans to Delivery.waiting. In the spans, they look completed, and
//     so merge with their neighbours. The spans therefore stay as few as the locked records, and only the start offset
//     and the completed count need to look at both. Take unparks the due records of the batches that it is given.
//   - MaxInFlight limits the locked records, including redelivered ones. MaxWaiting limits the parked records.
//   - Completed records are all stored with the same state and count, so that the coordinator merges them too.
//
// The stored state keeps Kafka's format, and has no due times.

// backoffState is the redelivery backoff of a span that is about to be parked.
type backoffState struct {
	since  time.Time // zero if the span has no backoff
	jitter uint8     // maxJitter lengthens the backoff by a fifth
}

const maxJitter = math.MaxUint8

// maxKafkaRanges is the largest in-flight window. A stored state with more available ranges was written with a backoff.
const maxKafkaRanges = 10_000

// parks reports whether available records are parked. After a backoff was removed, that continues until none is left.
func (d *Delivery) parks() bool { return d.o.Backoff > 0 || d.waiting.records > 0 || d.keys != nil }

// firstParked returns the lowest parked offset, or the maximum offset if there is none.
func (d *Delivery) firstParked() kafkaproto.Offset {
	return min(d.waiting.firstFrom(0), d.blocked.firstFrom(0))
}

// beginBackoff delays a span if it has just become available. The jitter is a multiplicative hash of the time alone:
// records that fail together are due together, and one read of their batch serves them all.
func (d *Delivery) beginBackoff(now time.Time, s *span) {
	if d.o.Backoff > 0 && s.state == shares.Available {
		s.backoff = backoffState{since: now, jitter: uint8(uint64(now.UnixNano()) * 0x9e3779b97f4a7c15 >> 56)}
	}
}

// park moves an available span's records to the waiting set.
func (d *Delivery) park(s *span) {
	e := entry{
		first: s.first, last: s.last, due: ended, count: s.count, jitter: s.backoff.jitter,
		firstDeliverySize: int32(min(s.firstDeliverySize, math.MaxInt32)), ending: s.ending,
	}
	if !s.backoff.since.IsZero() {
		e.due = d.waiting.relative(s.backoff.since) + e.delay(&d.o)
	}
	if d.keys != nil {
		d.parkByKey(e)
	} else {
		d.waiting.add(e)
	}
	*s = span{first: s.first, last: s.last, state: shares.Archived}
}

// unpark makes the due records from first to last available spans. coalesce parks those that are still available.
func (d *Delivery) unpark(first, last kafkaproto.Offset) {
	if d.waiting.records == 0 || first >= d.end {
		return
	}
	d.restore(d.waiting.remove(first, last, func(e *entry) bool { return e.due == ended }))
}

// restore makes records that are no longer parked available spans.
func (d *Delivery) restore(entries []entry) {
	for _, e := range entries {
		spans := d.between(e.first, e.last)
		for i := range spans {
			s := &spans[i]
			*s = span{first: s.first, last: s.last, count: e.count, firstDeliverySize: int64(e.firstDeliverySize), ending: e.ending}
		}
	}
}

// Backlog returns the number of records that wait outside the in-flight window for a redelivery, whether or not they
// are due. If it has reached MaxWaiting, full is true, and no new records are acquired.
func (d *Delivery) Backlog() (records int64, full bool) {
	if records = d.waiting.records; d.keys != nil {
		records -= d.waiting.undelivered
	}
	return records, d.o.MaxWaiting > 0 && records >= int64(d.o.MaxWaiting)
}

// admitsNew reports whether Take may acquire records from the end offset on. In an ordered group, only Index adds records.
func (d *Delivery) admitsNew() bool {
	_, full := d.Backlog()
	return !full && d.keys == nil
}

// storeAcquisition stores a span that was just acquired as if it had been released. The next leader then applies the backoff even if this one
// fails before it can store the release or the expiry. Any outcome supersedes this state in the coordinator. The last permitted delivery is not
// counted, so a failover alone never exhausts the delivery limit.
func (d *Delivery) storeAcquisition(s *span) {
	if d.o.Backoff > 0 && d.keys == nil {
		count := int16(min(int(s.count), d.o.MaxDeliveries-1))
		d.queueWrite(shares.Batch{First: s.first, Last: s.last, State: shares.Available, Count: count})
	}
}

// completedBatch is the stored form of completed records while records are parked. The coordinator keeps the highest
// count, and merges equal neighbours. That is also true of Kafka's, and of those of earlier releases.
func completedBatch(s *span) shares.Batch {
	return shares.Batch{First: s.first, Last: s.last, State: shares.Archived, Count: math.MaxInt16}
}

// repeatWrite adds the changes of a failed write that are not rolled back to the next write. Kafka drops them, since
// the start offset soon passes them. With a backoff, they would remain as stale entries, and be delivered again by the
// next leader. They do not cause a write by themselves.
func (d *Delivery) repeatWrite(failed []shares.Batch) {
	for _, b := range failed {
		if b.State == shares.Available {
			d.batches = append(d.batches, b)
		} else if b.State.Done() {
			for _, s := range d.between(max(b.First, d.start), b.Last) {
				if s.done() {
					d.batches = append(d.batches, completedBatch(&s))
				}
			}
		}
	}
}

// resumeBackoff restores the backoffs. Those that previous does not know restart with the largest jitter, so that none
// ends earlier than it would have.
func (d *Delivery) resumeBackoff(now time.Time, previous *Delivery) {
	if d.o.Backoff == 0 {
		return
	}
	known := &waitingSet{}
	if previous != nil {
		previous.SetOptions(d.o)
		known = &previous.waiting
	}
	d.waiting.origin = known.origin
	since := d.waiting.relative(now)
	parked := &d.waiting
	if d.keys != nil {
		parked = &d.blocked
	}
	parked.list.Edit(0, math.MaxInt64, func(loaded []entry) []entry {
		resumed := make([]entry, 0, len(loaded))
		for _, e := range loaded {
			e.jitter = maxJitter
			if d.keys == nil || e.count > 0 { // the others have waited for their keys, and have not failed
				e.due = since + e.delay(&d.o)
			}
			for k := range known.list.From(e.first) {
				if k.first > e.last {
					break
				}
				if k.first > e.first {
					resumed = append(resumed, e.clip(e.first, k.first-1))
				}
				k = k.clip(e.first, e.last)
				resumed = append(resumed, k)
				if e.first = k.last + 1; e.first > e.last {
					break
				}
			}
			if e.first <= e.last {
				resumed = append(resumed, e)
			}
		}
		return resumed
	})
	parked.update(since, func(e *entry) { e.due = ended })
}

// Waiting returns the number of records whose backoff ends after now, and the earliest of those ends.
func (d *Delivery) Waiting(now time.Time) (records int64, next time.Time) {
	return d.waiting.inBackoff(now)
}

// WaitingRange is a range of records in backoff.
type WaitingRange struct {
	First, Last kafkaproto.Offset
	Count       int16 // deliveries so far
	Due         time.Time
}

// WaitingRanges returns up to limit ranges whose backoff ends after now, in offset order, starting at an offset.
func (d *Delivery) WaitingRanges(now time.Time, from kafkaproto.Offset, limit int) (out []WaitingRange) {
	after := now.Sub(d.waiting.origin)
	for e := range d.waiting.list.From(from) {
		if len(out) >= limit {
			break
		}
		if e.due > after {
			out = append(out, WaitingRange{First: max(e.first, from), Last: e.last, Count: e.count, Due: d.waiting.origin.Add(e.due)})
		}
	}
	return out
}
