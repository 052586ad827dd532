package delivery

import (
	"slices"
	"sort"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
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
}

// Delivery is the delivery state of one share partition. It is not safe for concurrent use. Kafka: SharePartition.
type Delivery struct {
	o          Options
	start, end kafkaproto.Offset
	spans      []span // the in-flight records: [start, end), without gaps

	// The remaining fields track persistence. dirty is set if a write is needed, and batches holds its changes.
	dirty     bool
	batches   []shares.Batch
	nextWrite int64 // number of the next write, starting at 1
	writing   bool  // the previous write is in flight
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
}

// New returns a Delivery that resumes from a persisted state, whose Start must not be NoOffset. Kafka:
// SharePartition.maybeInitialize.
func New(o Options, state *shares.State) *Delivery {
	d := &Delivery{o: o, start: state.Start, end: state.Start, nextWrite: 1, storedStart: state.Start}
	for _, b := range state.Batches {
		if b.First = max(b.First, d.end); b.First > b.Last {
			continue
		}
		if b.First > d.end { // a gap: acquired under the previous leader, but never acknowledged
			d.spans = append(d.spans, span{first: d.end, last: b.First - 1, firstDeliverySize: int64(b.First - d.end)})
		}
		d.spans = append(d.spans, span{first: b.First, last: b.Last, state: b.State, count: b.Count, firstDeliverySize: int64(b.Last-b.First) + 1})
		d.end = b.Last + 1
	}
	d.coalesce()
	return d
}

// StoreStart forces a write of the start offset. Without it, the next leader would apply share.auto.offset.reset again,
// and could start elsewhere.
func (d *Delivery) StoreStart() { d.dirty = true }

// Settled reports whether all changes are persisted, and no dead-letter write is in progress.
func (d *Delivery) Settled() bool {
	return !d.dirty && !d.writing && !slices.ContainsFunc(d.spans, func(s span) bool { return s.sending })
}

// SetOptions sets the options for subsequent calls.
func (d *Delivery) SetOptions(o Options) { d.o = o }

// Start returns the share partition start offset (SPSO): the first record that is not complete.
func (d *Delivery) Start() kafkaproto.Offset { return d.start }

// End returns the first offset after the in-flight records, which has never been acquired.
func (d *Delivery) End() kafkaproto.Offset { return d.end }

// Next returns the offset from which to read the log for the next acquisition. It returns false if no in-flight record
// is available, and MaxInFlight has been reached. Kafka: SharePartition.nextFetchOffset and canAcquireRecords.
func (d *Delivery) Next() (kafkaproto.Offset, bool) {
	for i := range d.spans {
		if d.spans[i].acquirable() {
			return d.spans[i].first, true
		}
	}
	return d.end, d.remainingCapacity() > 0
}

// remainingCapacity returns how many more records may be in flight. It is negative if a whole batch has exceeded the
// limit.
func (d *Delivery) remainingCapacity() int64 { return int64(d.o.MaxInFlight) - int64(d.end-d.start) }

// acquirable reports whether the records are available, with neither a write nor a backoff pending.
func (s *span) acquirable() bool {
	return s.state == shares.Available && s.pendingWrite == 0 && !s.backoff.pending()
}

// done reports whether the records are in a terminal state that a failed write cannot roll back.
func (s *span) done() bool { return s.state.Done() && s.pendingWrite == 0 }

// splitAt splits the span that contains an offset, so that a span starts there, and returns that span's index.
func (d *Delivery) splitAt(at kafkaproto.Offset) int {
	i := sort.Search(len(d.spans), func(i int) bool { return d.spans[i].last >= at })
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

// coalesce merges adjacent equivalent spans, and advances start past the completed records.
func (d *Delivery) coalesce() {
	kept := d.spans[:0]
	for _, s := range d.spans {
		switch n := len(kept); {
		case n == 0 && s.done():
			d.start = s.last + 1
		case n > 0 && kept[n-1].canMerge(&s):
			kept[n-1].last = s.last
		default:
			kept = append(kept, s)
		}
	}
	clear(d.spans[len(kept):])
	d.spans = kept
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
		if s := &d.spans[i]; s.state == shares.Acquired && !s.lockExpiry.After(now) {
			d.transition(s, shares.Available, 0) // takes effect even if it cannot be stored
			s.member, s.lockExpiry = "", time.Time{}
			d.beginBackoff(now, s)
			changed = true
		} else if s.backoff.pending() && !d.due(s).After(now) {
			s.backoff = backoffState{}
			changed = true
		}
	}
	if changed {
		d.coalesce()
	}
	return changed
}

// NextExpiry returns when Expire must be called next, or zero if no record is acquired or in backoff.
func (d *Delivery) NextExpiry() (at time.Time) {
	_, at = d.Waiting(time.Time{})
	for i := range d.spans {
		if u := d.spans[i].lockExpiry; !u.IsZero() && d.spans[i].state == shares.Acquired && (at.IsZero() || u.Before(at)) {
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
	d.spans = slices.Delete(d.spans, 0, d.splitAt(to))
	d.start, d.end, d.dirty = to, max(d.end, to), true
	d.coalesce()
}
