package delivery

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// In a group that is ordered by key, only the first unfinished record of each key can be acquired.
//
// The leader reads ahead, and passes the keys' hashes to Index, which parks the records as a backoff does. The first record of a key goes to
// Delivery.waiting, and is due at once. The others go to Delivery.blocked, as do those whose keys have not been read yet. Take acquires only
// due records, so it needs no knowledge of keys.
//
// A key is freed by the successful write that stores its record as complete. If that happened earlier, the next leader could deliver the
// record again after its successor. locks.go keeps a member that has lost its records from overlapping with the next one.
//
// The index is not stored. Blocked records are gaps in the stored state, and the next leader reads their keys again.

// KeyedBatch is a log batch with the keys of its records, in offset order. A batch with Skip needs none.
type KeyedBatch struct {
	LogBatch
	Keys []Key
	// Opaque is set if only a client may be able to read the batch. Any record could have any key, so each is delivered after all earlier
	// records of the partition, and before all later ones.
	Opaque bool
}

// Ordered reports whether records are delivered in the order of their keys.
func (d *Delivery) Ordered() bool { return d.keys != nil }

// switchOrder applies a change of OrderByKey. Records that are already acquired stay so, and block their successors.
func (d *Delivery) switchOrder() {
	if d.o.OrderByKey {
		d.keys = newKeyIndex(d.start)
		d.blocked, d.waiting = d.waiting, waitingSet{origin: d.waiting.origin}
		d.storeLocks()
		d.coalesce()
		return
	}
	for e := range d.blocked.list.From(0) {
		d.waiting.add(e)
	}
	d.keys, d.blocked = nil, waitingSet{}
}

// parkByKey divides available records between the waiting and the blocked ones.
func (d *Delivery) parkByKey(e entry) {
	for first := e.first; first <= e.last; {
		last, free := first, d.keys.isFirst(first)
		for last < min(e.last, d.keys.next) && d.keys.isFirst(last+1) == free {
			last++
		}
		if last >= d.keys.next {
			last = e.last
		}
		if free {
			d.waiting.add(e.clip(first, last))
		} else {
			d.blocked.add(e.clip(first, last))
		}
		first = last + 1
	}
}

// unblock moves a record to the waiting ones, and reports whether it was blocked.
func (d *Delivery) unblock(at kafkaproto.Offset) bool {
	removed := d.blocked.remove(at, at, anyEntry)
	for _, e := range removed {
		d.waiting.add(e)
	}
	return len(removed) > 0
}

// freeKeys unblocks the successors of the records that a write has stored as complete.
func (d *Delivery) freeKeys(stored []shares.Batch) {
	for _, b := range stored {
		if b.State.Done() {
			d.keys.finishRange(b.First, b.Last, d.unblock)
		}
	}
}

// LookedAhead returns the number of unfinished records whose keys are in memory.
func (d *Delivery) LookedAhead() int {
	if d.keys == nil {
		return 0
	}
	return d.keys.records
}

// LookAheadStopped reports whether no more keys are read until some records are finished.
func (d *Delivery) LookAheadStopped() bool { return d.keys != nil && (d.keys.full || d.keys.barrier) }

// Unindexed returns the offset from which to read keys for Index, and how many records it may add. limit is the most that LookedAhead
// may return. It exceeds MaxInFlight only while a member would otherwise get nothing.
func (d *Delivery) Unindexed(limit int) (from kafkaproto.Offset, capacity int) {
	k := d.keys
	if k == nil {
		return d.end, 0
	}
	k.next = d.firstUnfinished(max(k.next, d.start))
	k.full = k.records >= limit || (k.full && k.records > limit-limit/10) // or each completed record would cause a read
	k.barrier = k.barrier && k.records > 0
	_, anyDue := d.waiting.firstEnded(d.start)
	_, backlogFull := d.Backlog()
	if k.full || k.barrier || (anyDue && k.records >= d.o.MaxInFlight) || (backlogFull && k.next >= d.end) {
		return k.next, 0
	}
	return k.next, limit - k.records
}

// firstUnfinished returns the first offset from an offset on that is not complete.
func (d *Delivery) firstUnfinished(from kafkaproto.Offset) kafkaproto.Offset {
	first := min(d.end, d.blocked.firstFrom(from))
	for i := d.spanAt(from); i < len(d.spans) && d.spans[i].first < first; i++ {
		if !d.spans[i].done() {
			first = d.spans[i].first
		}
	}
	return max(first, from)
}

// Index adds the keys of the log's batches. from and capacity are the results of Unindexed. Like Take, it archives missing offsets and batches
// with Skip.
func (d *Delivery) Index(from kafkaproto.Offset, capacity int, batches []KeyedBatch) {
	k := d.keys
	if k == nil || from > k.next { // the config has changed during the read
		return
	}
	defer d.coalesce()
	limit := k.records + capacity
	for i := range batches {
		if b := &batches[i]; b.Last >= k.next && !d.indexBatch(b, limit) {
			return
		}
	}
}

// indexBatch reports whether it has reached the end of the batch, and the next one may follow.
func (d *Delivery) indexBatch(b *KeyedBatch, limit int) bool {
	k := d.keys
	if !d.indexGap(b.First-1, 0) {
		return false
	}
	if b.Opaque {
		if k.barrier = true; k.records == 0 {
			for k.next <= b.Last && k.records < limit {
				d.indexRecord(Key{Offset: k.next}) // all with the same hash
			}
		}
		return false
	}
	for _, key := range b.Keys {
		if key.Offset < k.next || key.Offset > b.Last {
			continue
		}
		if k.records >= limit || !d.indexGap(key.Offset-1, 0) {
			return false
		}
		d.indexRecord(key)
	}
	return d.indexGap(b.Last, b.Cause)
}

// indexRecord adds the next record to the index, unless it is complete.
func (d *Delivery) indexRecord(key Key) {
	k, at := d.keys, key.Offset
	k.next = at + 1
	switch n := len(d.spans); {
	case at >= d.end && n > 0 && d.spans[n-1].acquirable() && d.spans[n-1].count == 0:
		d.spans[n-1].last, d.end = at, at+1
		k.add(key, false)
	case at >= d.end:
		d.add(at)
		k.add(key, false)
	case d.blocked.firstFrom(at) == at:
		if k.add(key, false); k.isFirst(at) {
			d.unblock(at)
		}
	case at >= d.start && !d.spans[d.spanAt(at)].done():
		k.add(key, true)
	}
}

// indexGap passes the offsets up to last, which have no deliverable records. Compaction or retention may have removed one that a member is
// still processing. Its key is then unknown, so indexGap sets the barrier, and returns false.
func (d *Delivery) indexGap(last kafkaproto.Offset, cause Cause) bool {
	k := d.keys
	if last < k.next {
		return true
	}
	d.skip(max(k.next, d.start), last, cause)
	for _, s := range d.between(max(k.next, d.start), last) {
		if s.done() || s.count == 0 {
			continue
		}
		for at := s.first; at <= s.last; at++ {
			k.add(Key{Offset: at, Null: true}, true)
		}
		k.barrier = true
	}
	k.next = last + 1
	return !k.barrier
}

// dropDeletedKeys is StartMoved for an ordered group. Acquired records keep their keys until they are finished.
func (d *Delivery) dropDeletedKeys(logStart kafkaproto.Offset) {
	d.skip(d.start, logStart-1, 0)
	d.indexGap(logStart-1, 0)
	d.coalesce()
}

// FairShare returns how many records one of several members may acquire at once. Members ask for hundreds by default, so the first would
// take all keys, and leave the others idle.
func (d *Delivery) FairShare(now time.Time, members int) int {
	if d.keys == nil {
		return math.MaxInt32
	}
	inBackoff, _ := d.waiting.inBackoff(now)
	return max(1, min(len(d.keys.active)-int(inBackoff), d.o.MaxInFlight)/max(members, 1))
}

// LookAhead describes the records whose keys a leader has read.
type LookAhead struct {
	Records int
	Next    kafkaproto.Offset // no record from here on can be delivered yet
	Full    bool              // Next does not advance, because Records has reached its limit
	Barrier bool              // Next does not advance until all Records are finished, because some keys cannot be read
	Queues  []KeyQueue        // the longest first
}

// KeyQueue describes a key whose first record blocks others.
type KeyQueue struct {
	Offset  kafkaproto.Offset // of the first record
	Blocked int               // the records behind it
	Count   int16             // its deliveries so far
	State   RecordState
	Member  string    // for Locked; empty if an earlier leader has delivered it
	Until   time.Time // when the lock expires, or the backoff ends
}

// RecordState is what an unfinished record waits for.
type RecordState string

// The states of a key's first record.
const (
	Ready      RecordState = "ready"       // a member's next fetch
	Locked     RecordState = "locked"      // an acknowledgement, or the expiry of its lock
	InBackoff  RecordState = "backoff"     // the end of its redelivery backoff
	Storing    RecordState = "storing"     // a write to the share coordinator
	DeadLetter RecordState = "dead_letter" // a write to the dead-letter queue
)

// LookAhead returns the state of an ordered group, with up to limit queues.
func (d *Delivery) LookAhead(now time.Time, limit int) LookAhead {
	k := d.keys
	if k == nil {
		return LookAhead{}
	}
	out := LookAhead{Records: k.records, Next: k.next, Full: k.full, Barrier: k.barrier && k.records > 0}
	if limit == 0 {
		return out
	}
	var longest []*keyQueue
	for _, q := range k.queues {
		if len(q.offsets) > 1 {
			longest = append(longest, q)
		}
	}
	slices.SortFunc(longest, func(a, b *keyQueue) int {
		return cmp.Or(cmp.Compare(len(b.offsets), len(a.offsets)), cmp.Compare(a.offsets[0], b.offsets[0]))
	})
	for _, q := range longest[:min(len(longest), limit)] {
		out.Queues = append(out.Queues, d.describeQueue(now, q))
	}
	return out
}

func (d *Delivery) describeQueue(now time.Time, q *keyQueue) KeyQueue {
	out := KeyQueue{Offset: q.offsets[0], Blocked: len(q.offsets) - 1, State: Storing}
	for e := range d.waiting.list.From(out.Offset) {
		if e.first > out.Offset {
			break
		}
		if out.Count, out.State = e.count, Ready; e.due > now.Sub(d.waiting.origin) {
			out.State, out.Until = InBackoff, d.waiting.origin.Add(e.due)
		}
		return out
	}
	if i := d.spanAt(out.Offset); i < len(d.spans) && d.spans[i].first <= out.Offset && !d.spans[i].done() {
		s := &d.spans[i]
		switch out.Count = s.count; {
		case s.pendingWrite != 0:
		case s.state == shares.Acquired:
			out.State, out.Member, out.Until = Locked, s.member, s.lockExpiry
		case s.state == shares.Archiving:
			out.State = DeadLetter
		}
	}
	return out
}
