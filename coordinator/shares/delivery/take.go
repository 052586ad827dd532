package delivery

import (
	"math"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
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

	Apart    bool // the batches may be unreadable, so no other records may be in their response
	Combined bool // the response already has records of other partitions
}

// LogBatch is the offset range of a record batch in the log.
type LogBatch struct {
	First, Last kafkaproto.Offset
	Skip        bool  // a control, aborted or malformed batch, which is not delivered
	Cause       Cause // of the dead letters for a batch with Skip; 0 for none
}

// Taken is a range of records that a member has acquired. Kafka: AcquiredRecords.
type Taken struct {
	First, Last kafkaproto.Offset
	Count       int16 // delivery count, including this delivery
	Apart       bool  // no records of other partitions may be added to the response
}

// Take acquires records for a member, and returns their ranges. It immediately archives offsets that are missing from
// the log, as after compaction, and batches with Skip. Kafka: SharePartition.acquire.
//
// A request may read the log at several ascending offsets. taken is then the previous result, which counts against
// w.Records, and is extended. more is false if the request must not acquire any later records.
func (d *Delivery) Take(now time.Time, w *Wanted, taken []Taken) (all []Taken, more bool) {
	if w.Apart && (w.Combined || len(taken) > 0) {
		return taken, false
	}
	t := acquisition{Delivery: d, w: w, lockExpiry: now.Add(d.o.LockFor), remaining: int64(w.Records), out: taken, apart: w.Apart}
	for _, r := range taken {
		t.remaining -= int64(r.Last-r.First) + 1
	}
	t.locks, t.parked = math.MaxInt64, d.parks()
	if t.parked {
		t.locks = d.remainingLocks()
		t.full = !d.admitsNew()
	}
	more = true
	next := min(max(w.From, d.start), d.end)
	for i := range w.Batches {
		b := &w.Batches[i]
		if b.Last < next {
			continue
		}
		if t.remaining <= 0 {
			break
		}
		d.skip(next, b.First-1, 0)
		next = max(next, b.First)
		if b.Skip {
			d.skip(next, b.Last, b.Cause)
		} else if more = t.acquireBatch(next, b.Last); !more {
			break
		}
		next = b.Last + 1
	}
	for _, r := range t.out[max(len(taken)-1, 0):] {
		if r.Count == 1 {
			spans := d.between(r.First, r.Last)
			for i := range spans {
				spans[i].firstDeliverySize = int64(r.Last-r.First) + 1
			}
		}
	}
	d.coalesce()
	return t.out, more && t.remaining > 0 && !t.apart
}

// skip archives the offsets from first to last that are new or acquirable.
func (d *Delivery) skip(first, last kafkaproto.Offset, cause Cause) {
	if first > last {
		return
	}
	if d.keys != nil { // each would cost a read and a write when its turn comes
		d.restore(d.waiting.remove(first, last, anyEntry))
		d.restore(d.blocked.remove(first, last, anyEntry))
	} else {
		d.unpark(first, last)
	}
	spans := d.between(first, min(last, d.end-1))
	for i := range spans {
		if s := &spans[i]; s.acquirable() {
			d.transition(s, shares.Archived, cause)
		}
	}
	if last >= d.end {
		s := d.add(last)
		d.transition(s, shares.Archived, cause)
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
	apart      bool // see Taken

	parked bool  // the limits of a backoff apply
	full   bool  // no new records are admitted
	locks  int64 // how many more records may be locked; unlimited for Kafka's window
}

// acquireBatch acquires the acquirable records from next to last, which belong to one log batch. It returns false if
// the member must not acquire any later records.
func (t *acquisition) acquireBatch(next, last kafkaproto.Offset) bool {
	t.unpark(next, last)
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
		if t.locks <= 0 {
			return false
		}
		n := int64(next - s.first)
		if t.w.Exact {
			n = min(n, t.remaining, t.locks)
		}
		maxRecords := t.redeliveryLimit(s)
		apart := maxRecords > 0 && t.needsOwnResponse(s)
		if maxRecords > 0 && len(t.out) > 0 || apart && t.w.Combined {
			return false
		}
		t.apart = t.apart || apart
		if maxRecords > 0 {
			n = min(n, maxRecords)
		}
		t.splitAt(s.first + kafkaproto.Offset(n))
		t.acquire(&t.spans[i])
		if maxRecords > 0 || t.spans[i].last < next-1 {
			return false
		}
	}
	return true
}

// acquireNew acquires records from the end offset up to last. It returns false if a limit leaves some of them.
func (t *acquisition) acquireNew(last kafkaproto.Offset) bool {
	n := min(t.remaining, t.locks)
	if !t.parked {
		n = min(n, t.remainingWindow())
	}
	if n <= 0 || t.full {
		return false
	}
	upTo := last
	if t.w.Exact {
		upTo = min(last, t.end+kafkaproto.Offset(n)-1)
	}
	t.acquire(t.add(upTo))
	return upTo == last
}

// redeliveryLimit returns the maximum number of the span's records to deliver at once, or 0 for no limit. Limited
// records are delivered apart from all others of their partition. Kafka: SharePartition.acquireSubsetBatchRecords.
//
// A poison record that crashes its consumer also fails every record that was delivered with it, and all would reach the
// delivery limit together. Once half of the deliveries are used, each further one therefore halves the range, and the
// last one delivers records individually. For example, with a limit of 5 and 100 records that were first delivered
// together, deliveries 1 to 3 are unlimited, delivery 4 has at most 50 records, and delivery 5 has one.
//
// With a backoff, a record that a member has released alone is exempt. It has not crashed that member, and did not fail
// because of its neighbours. A request for each such record would hold up all others.
func (t *acquisition) redeliveryLimit(s *span) int64 {
	threshold := max(2, (t.o.MaxDeliveries+1)/2)
	switch excess := int(s.count) - threshold; {
	case excess < 0 || s.ending == releasedAlone && t.parked:
		return 0
	case t.o.MaxDeliveries > 2 && t.hasOneDeliveryLeft(s):
		return 1
	default:
		return max(1, s.firstDeliverySize>>(excess+1))
	}
}

// needsOwnResponse reports whether the span has one delivery left, and its previous one may have crashed a member.
// redeliveryLimit advances all partitions in step, so the records of one would meet another's poison record every time.
//
// Released records are exempt, because a request for each of them would slow down an application that fails often.
func (t *acquisition) needsOwnResponse(s *span) bool {
	return s.ending == abandoned && t.hasOneDeliveryLeft(s)
}

// acquire locks a span for the member, and adds it to the result.
func (t *acquisition) acquire(s *span) {
	s.state, s.member, s.lockExpiry = shares.Acquired, t.w.Member, t.lockExpiry
	s.count++
	t.storeAcquisition(s)
	t.remaining -= int64(s.last-s.first) + 1
	t.locks -= int64(s.last-s.first) + 1
	if n := len(t.out); n > 0 {
		r := &t.out[n-1]
		if r.Last == s.first-1 && r.Count == s.count && (t.w.Exact || int64(r.Last-r.First)+1 < int64(t.w.Size)) {
			r.Last = s.last
			return
		}
	}
	t.out = append(t.out, Taken{First: s.first, Last: s.last, Count: s.count, Apart: t.apart})
}
