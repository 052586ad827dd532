package delivery

import (
	"slices"
	"sort"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// Options holds the group configs that govern delivery. They may change at any time.
type Options struct {
	MaxDeliveries int           // share.delivery.count.limit
	MaxInFlight   int           // share.partition.max.record.locks
	LockFor       time.Duration // share.record.lock.duration.ms
	Renew         bool          // share.renew.acknowledge.enable
	Letters       bool          // write rejected and exhausted records to the dead-letter queue
	Backoff       time.Duration // share.redelivery.backoff.ms; 0 disables the backoff
	MaxBackoff    time.Duration // share.redelivery.backoff.max.ms
	MaxWaiting    int           // group.share.partition.max.backoff.records; 0 for no limit
	OrderByKey    bool          // share.ordering.mode=key
}

// Delivery is the delivery state of one share partition. It is not safe for concurrent use. Kafka: SharePartition.
type Delivery struct {
	o          Options
	start, end kafkaproto.Offset
	spans      []span     // the in-flight records: [start, end), without gaps
	waiting    waitingSet // the parked records; see backoff.go
	keys       *keyIndex  // nil unless the group is ordered by key; see keys.go
	blocked    waitingSet // the parked records that wait for their keys; its times are relative to waiting.origin

	// The remaining fields track persistence. dirty is set if a write is needed, and batches holds its changes.
	dirty     bool
	batches   []shares.Batch
	sent      []shares.Batch // those of the write in flight, including any below its start offset
	nextWrite int64          // number of the next write, starting at 1
	writing   bool           // the previous write is in flight
	// sentStart is the start offset in the latest write, and storedStart that in the latest successful write.
	sentStart, storedStart kafkaproto.Offset
}

// span is a range of in-flight records with the same state. Kafka: InFlightBatch.
type span struct {
	first, last       kafkaproto.Offset
	state             shares.DeliveryState
	count             int16  // delivery count
	member            string // holder of the acquisition lock
	lockExpiry        time.Time
	firstDeliverySize int64 // size of the range in which the records were first delivered
	pendingWrite      int64 // pending write that confirms state, or 0; until then, member keeps the records
	cause             Cause
	sending           bool         // its dead-letter records are being written
	backoff           backoffState // only for available records
	ending            ending
	handedBack        bool // the pending write releases records that the member has not processed
}

// ending is how the previous delivery of records has failed. See redeliveryLimit and needsOwnResponse.
type ending uint8

const (
	abandoned     ending = iota // the lock expired or the session ended, or it is not known
	released                    // by the member
	releasedAlone               // as a single record, in a group with a backoff
)

// New returns a Delivery with a persisted state, whose Start must not be NoOffset. Resume must follow. Kafka:
// SharePartition.maybeInitialize.
func New(o Options, state *shares.State) *Delivery {
	d := &Delivery{o: o, start: state.Start, end: state.Start, nextWrite: 1, storedStart: state.Start}
	if o.OrderByKey {
		d.keys = newKeyIndex(d.start)
	}
	available := 0
	for _, b := range state.Batches {
		if b.State == shares.Available {
			available++
		}
	}
	parks := d.parks() || available > maxKafkaRanges
	for _, b := range state.Batches {
		if b.First = max(b.First, d.end); b.First > b.Last {
			continue
		}
		if b.First > d.end { // a gap: acquired under the previous leader, but never acknowledged
			d.spans = d.appendSpan(d.spans, span{first: d.end, last: b.First - 1, firstDeliverySize: int64(b.First - d.end)}, parks)
		}
		s := span{first: b.First, last: b.Last, state: b.State, count: b.Count, firstDeliverySize: int64(b.Last-b.First) + 1}
		if s.state == shares.Acquired {
			d.loadLock(&s)
		} else if parks && s.first == s.last && !d.hasOneDeliveryLeft(&s) {
			s.ending = releasedAlone // not stored; if it is wrong, that is corrected before the last delivery
		}
		d.spans = d.appendSpan(d.spans, s, parks)
		d.end = b.Last + 1
	}
	return d
}

// Resume starts the backoffs and locks of the persisted state. previous is the Delivery that stored it, whose times continue. It is nil
// after a failover.
func (d *Delivery) Resume(now time.Time, previous *Delivery) {
	d.resumeBackoff(now, previous)
	d.resumeLocks(now, previous)
}

// StoreStart forces a write of the start offset. Without it, the next leader would apply share.auto.offset.reset again,
// and could start elsewhere.
func (d *Delivery) StoreStart() { d.dirty = true }

// Settled reports whether all changes are persisted, and no dead-letter write is in progress.
func (d *Delivery) Settled() bool {
	return !d.dirty && !d.writing && !slices.ContainsFunc(d.spans, func(s span) bool { return s.sending })
}

// SetOptions sets the options for subsequent calls. A changed backoff also applies to the records that are waiting.
func (d *Delivery) SetOptions(o Options) {
	old := d.o
	d.o = o
	if old.OrderByKey != o.OrderByKey {
		d.switchOrder()
	}
	if old.Backoff != o.Backoff || old.MaxBackoff != o.MaxBackoff {
		d.waiting.reschedule(&old, &o)
		d.blocked.reschedule(&old, &o)
		d.coalesce()
	}
}

// Start returns the share partition start offset (SPSO): the first record that is not complete.
func (d *Delivery) Start() kafkaproto.Offset { return d.start }

// End returns the first offset after the in-flight records, which has never been acquired.
func (d *Delivery) End() kafkaproto.Offset { return d.end }

// Next returns the offset from which to read the log for the next acquisition. It returns false if a limit prevents any
// acquisition. Kafka: SharePartition.nextFetchOffset and canAcquireRecords.
func (d *Delivery) Next() (kafkaproto.Offset, bool) {
	first, _, ok := d.NextFrom(d.start)
	return first, ok
}

// NextFrom is like Next, but ignores the records below an offset, which must not exceed End. If first is below End, the
// records from first to last are available for a redelivery.
func (d *Delivery) NextFrom(from kafkaproto.Offset) (first, last kafkaproto.Offset, ok bool) {
	if d.parks() {
		if d.remainingLocks() <= 0 {
			return d.end, d.end, false
		}
		if e, ok := d.waiting.firstEnded(from); ok {
			return e.first, e.last, true
		}
		return d.end, d.end, d.admitsNew()
	}
	for i := range d.spans {
		if s := &d.spans[i]; s.acquirable() && s.last >= from {
			return max(s.first, from), s.last, true
		}
	}
	return d.end, d.end, d.remainingWindow() > 0
}

// remainingWindow returns how many more records may be in flight without a backoff. It is negative if a whole batch has
// exceeded the limit.
func (d *Delivery) remainingWindow() int64 { return int64(d.o.MaxInFlight) - int64(d.end-d.start) }

// remainingLocks replaces remainingWindow while records are parked. It counts the records that are acquired, or wait
// for a write.
func (d *Delivery) remainingLocks() int64 {
	n := int64(d.o.MaxInFlight)
	for i := range d.spans {
		if s := &d.spans[i]; !s.done() {
			n -= int64(s.last-s.first) + 1
		}
	}
	return n
}

// acquirable reports whether the records are available, with no write pending.
func (s *span) acquirable() bool { return s.state == shares.Available && s.pendingWrite == 0 }

// hasOneDeliveryLeft reports whether the next delivery of the records is their last.
func (d *Delivery) hasOneDeliveryLeft(s *span) bool { return int(s.count) >= d.o.MaxDeliveries-1 }

// done reports whether the records are in a terminal state that a failed write cannot roll back.
func (s *span) done() bool { return s.state.Done() && s.pendingWrite == 0 }

// spanAt returns the index of the first span that ends at or after an offset.
func (d *Delivery) spanAt(at kafkaproto.Offset) int {
	return sort.Search(len(d.spans), func(i int) bool { return d.spans[i].last >= at })
}

// splitAt splits the span that contains an offset, so that a span starts there, and returns that span's index.
func (d *Delivery) splitAt(at kafkaproto.Offset) int {
	i := d.spanAt(at)
	if i < len(d.spans) && d.spans[i].first < at {
		d.spans = slices.Insert(d.spans, i, d.spans[i])
		d.spans[i].last, d.spans[i+1].first = at-1, at
		i++
	}
	return i
}

// between returns the spans that cover first to last inclusive, splitting them at both ends. The result aliases
// d.spans.
func (d *Delivery) between(first, last kafkaproto.Offset) []span {
	if first > last {
		return nil
	}
	from := d.splitAt(first)
	return d.spans[from:d.splitAt(last+1)]
}

// coalesce parks available records, merges adjacent equivalent spans, and advances start past the completed records.
func (d *Delivery) coalesce() {
	kept, parks := d.spans[:0], d.parks()
	for _, s := range d.spans {
		kept = d.appendSpan(kept, s, parks)
	}
	clear(d.spans[len(kept):])
	d.spans = kept
}

// appendSpan is one step of coalesce.
func (d *Delivery) appendSpan(spans []span, s span, parks bool) []span {
	if parks && s.acquirable() {
		d.park(&s)
	}
	n := len(spans)
	switch {
	case n == 0 && s.done():
		d.start = min(s.last+1, d.firstParked())
		if s.first = d.start; s.first > s.last {
			return spans
		}
	case n > 0 && spans[n-1].canMerge(&s):
		spans[n-1].last = s.last
		return spans
	}
	return append(spans, s)
}

func (s *span) canMerge(next *span) bool {
	if s.done() && next.done() {
		return true
	}
	a, b := *s, *next
	a.first, a.last = b.first, b.last
	return a == b
}

// Expire releases the records whose acquisition locks have expired, and ends the backoffs that are due. It reports
// whether it did either.
func (d *Delivery) Expire(now time.Time) bool {
	changed := false
	for i := range d.spans {
		if s := &d.spans[i]; s.locked() && !s.lockExpiry.After(now) {
			d.transition(s, shares.Available, 0) // takes effect even if it cannot be stored
			s.member, s.lockExpiry, s.ending = "", time.Time{}, abandoned
			d.beginBackoff(now, s)
			changed = true
		}
	}
	if changed {
		d.coalesce()
	}
	return d.waiting.expire(now) || changed
}

// ExtendLocks postpones the expiry of all acquisition locks, after a time in which members could not acknowledge.
func (d *Delivery) ExtendLocks(by time.Duration) {
	for i := range d.spans {
		if s := &d.spans[i]; !s.lockExpiry.IsZero() {
			s.lockExpiry = s.lockExpiry.Add(by)
		}
	}
}

// NextExpiry returns when Expire must be called next, or zero if no record is acquired or in backoff.
func (d *Delivery) NextExpiry() (at time.Time) {
	at = d.waiting.nextDue()
	for i := range d.spans {
		if u := d.spans[i].lockExpiry; !u.IsZero() && d.spans[i].locked() && (at.IsZero() || u.Before(at)) {
			at = u
		}
	}
	return at
}

// StartMoved advances the start offset to a new log start offset, and drops the in-flight records below it.
func (d *Delivery) StartMoved(to kafkaproto.Offset) {
	if to <= d.start {
		return
	}
	if d.keys != nil {
		d.dropDeletedKeys(to)
		return
	}
	d.waiting.remove(d.start, to-1, anyEntry)
	d.spans = slices.Delete(d.spans, 0, d.splitAt(to))
	d.start, d.end, d.dirty = to, max(d.end, to), true
	d.coalesce()
}
