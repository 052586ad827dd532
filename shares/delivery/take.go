package delivery

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
)

// Wanted is a member's request to acquire records, with the log's batches starting at From.
type Wanted struct {
	Member  string
	From    kafkaproto.Offset // the offset that Next returned
	Batches []LogBatch
	// Records is the number of records to acquire. Unless Exact is set, it is a soft limit: the last batch is acquired
	// in full.
	Records int
	Exact   bool
	Size    int // preferred size of an acquired range; ranges are only split between batches
}

// LogBatch is the offset range of a record batch in the log.
type LogBatch struct {
	First, Last kafkaproto.Offset
	Skip        bool // a control batch or aborted batch, which is not delivered
}

// Taken is a range of records that a member has acquired. Kafka: AcquiredRecords.
type Taken struct {
	First, Last kafkaproto.Offset
	Count       int16 // delivery count, including this delivery
}

// Take acquires records for a member, and returns their ranges. It immediately archives offsets that are missing from
// the log, as after compaction, and batches with Skip. Kafka: SharePartition.acquire.
func (d *Delivery) Take(now time.Time, w *Wanted) []Taken {
	t := acquisition{Delivery: d, w: w, lockExpiry: now.Add(d.o.LockFor), remaining: int64(w.Records)}
	next := min(max(w.From, d.start), d.end)
	for i := range w.Batches {
		b := &w.Batches[i]
		if b.Last < next {
			continue
		}
		if t.remaining <= 0 {
			break
		}
		d.skip(next, b.First-1)
		next = max(next, b.First)
		if b.Skip {
			d.skip(next, b.Last)
		} else if !t.acquireBatch(next, b.Last) {
			break
		}
		next = b.Last + 1
	}
	for _, r := range t.out {
		if r.Count == 1 {
			spans := d.between(r.First, r.Last)
			for i := range spans {
				spans[i].firstDeliverySize = int64(r.Last-r.First) + 1
			}
		}
	}
	d.coalesce()
	return t.out
}

// skip archives the offsets from first to last that are new or acquirable.
func (d *Delivery) skip(first, last kafkaproto.Offset) {
	if first > last {
		return
	}
	spans := d.between(first, min(last, d.end-1))
	for i := range spans {
		if s := &spans[i]; s.acquirable() {
			d.transition(s, shares.Archived, 0)
		}
	}
	if last >= d.end {
		s := d.add(last)
		d.transition(s, shares.Archived, 0)
	}
}

// add extends the in-flight records up to last, and returns the new span.
func (d *Delivery) add(last kafkaproto.Offset) *span {
	d.spans = append(d.spans, span{first: d.end, last: last})
	d.end = last + 1
	return &d.spans[len(d.spans)-1]
}

// acquisition is the state of one call of Take.
type acquisition struct {
	*Delivery
	w          *Wanted
	lockExpiry time.Time
	remaining  int64
	out        []Taken
}

// acquireBatch acquires the acquirable records from next to last, which belong to one log batch. It returns false if
// the member must not acquire any later records.
func (t *acquisition) acquireBatch(next, last kafkaproto.Offset) bool {
	for next <= last && t.remaining > 0 {
		if next >= t.end {
			return t.acquireNew(last)
		}
		i := t.splitAt(next)
		s := &t.spans[i]
		next = min(s.last, last) + 1
		if !s.acquirable() {
			continue
		}
		n := int64(next - s.first)
		if t.w.Exact {
			n = min(n, t.remaining)
		}
		maxRecords := t.redeliveryLimit(s)
		if maxRecords > 0 && len(t.out) > 0 {
			return false
		}
		if maxRecords > 0 {
			n = min(n, maxRecords)
		}
		t.splitAt(s.first + kafkaproto.Offset(n))
		t.acquire(&t.spans[i])
		if maxRecords > 0 {
			return false
		}
	}
	return true
}

// acquireNew acquires records from the end offset up to last. It returns false if a limit has already been reached.
func (t *acquisition) acquireNew(last kafkaproto.Offset) bool {
	n := min(t.remaining, t.remainingCapacity())
	if n <= 0 {
		return false
	}
	if t.w.Exact {
		last = min(last, t.end+kafkaproto.Offset(n)-1)
	}
	t.acquire(t.add(last))
	return true
}

// redeliveryLimit returns the maximum number of the span's records to deliver at once, or 0 for no limit. Limited
// records are delivered apart from all others. Kafka: SharePartition.acquireSubsetBatchRecords.
//
// A poison record that crashes its consumer also fails every record that was delivered with it, and all would reach the
// delivery limit together. Once half of the deliveries are used, each further one therefore halves the range, and the
// last one delivers records individually. For example, with a limit of 5 and 100 records that were first delivered
// together, deliveries 1 to 3 are unlimited, delivery 4 has at most 50 records, and delivery 5 has one.
func (t *acquisition) redeliveryLimit(s *span) int64 {
	threshold := max(2, (t.o.MaxDeliveries+1)/2)
	switch excess := int(s.count) - threshold; {
	case excess < 0:
		return 0
	case t.o.MaxDeliveries > 2 && int(s.count) >= t.o.MaxDeliveries-1:
		return 1
	default:
		return max(1, s.firstDeliverySize>>(excess+1))
	}
}

// acquire locks a span for the member, and adds it to the result.
func (t *acquisition) acquire(s *span) {
	s.state, s.member, s.lockExpiry = shares.Acquired, t.w.Member, t.lockExpiry
	s.count++
	t.storeAcquisition(s)
	t.remaining -= int64(s.last-s.first) + 1
	if n := len(t.out); n > 0 {
		r := &t.out[n-1]
		if r.Last == s.first-1 && r.Count == s.count && (t.w.Exact || int64(r.Last-r.First)+1 < int64(t.w.Size)) {
			r.Last = s.last
			return
		}
	}
	t.out = append(t.out, Taken{First: s.first, Last: s.last, Count: s.count})
}
