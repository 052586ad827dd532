package delivery

import (
	"slices"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
)

// A member may process its records until their locks expire, whatever happens to its connection or to the leader. If another member got them
// earlier, the first could run a record after that record's successor. So in a group that is ordered by key, a lock ends early only if its
// member says so:
//
//   - The end of a session does not release records, unless the application has closed its consumer.
//   - An acquisition or renewal is stored before the member learns of it. The next leader's read fences later ones, so that leader knows all
//     locks, and keeps them for one lock duration. It does not know their members, who would not acknowledge to it anyway.
//   - A failed write may have been applied. An acknowledgement is therefore not rolled back, but written again: otherwise this leader could
//     deliver a record that the next one takes for complete.
//
// A lock is stored with the delivery count before the acquisition, so that any outcome supersedes it in the coordinator.

// storeLock adds an acquired span to the next write.
func (d *Delivery) storeLock(s *span) {
	d.queueWrite(shares.Batch{First: s.first, Last: s.last, State: shares.Acquired, Count: s.count - 1})
}

// storeLocks adds all acquired spans to the next write.
func (d *Delivery) storeLocks() {
	for i := range d.spans {
		if s := &d.spans[i]; s.state == shares.Acquired && s.count > 0 {
			d.storeLock(s)
		}
	}
}

// StoreLocks must follow the last Take of a request in an ordered group. The member may get the records when the write with the returned
// number has succeeded. If that fails, they are available again. ok is false if the member has already lost some, and must get none.
func (d *Delivery) StoreLocks(member string, taken []Taken) (write int64, ok bool) {
	return d.nextWrite, d.updateLocks(member, taken, func(s *span) {
		d.storeLock(s)
		s.pendingWrite = d.nextWrite
	})
}

// RestartLocks must precede the response with records whose locks are stored. It returns false if the member has lost some, and must get none.
func (d *Delivery) RestartLocks(now time.Time, member string, taken []Taken) bool {
	return d.updateLocks(member, taken, func(s *span) { s.lockExpiry = now.Add(d.o.LockFor) })
}

// updateLocks calls update for the records of an acquisition that are still locked, and reports whether all are.
func (d *Delivery) updateLocks(member string, taken []Taken, update func(*span)) (all bool) {
	all = true
	for _, r := range taken {
		all = all && r.First >= d.start
		spans := d.between(max(r.First, d.start), r.Last)
		for i := range spans {
			if s := &spans[i]; s.locked() && s.member == member && s.count == r.Count {
				update(s)
			} else {
				all = false
			}
		}
	}
	return all
}

// BlockingFor returns the age of a member's latest lock. ok is false if it has none, or if no record waits for its key.
func (d *Delivery) BlockingFor(now time.Time, member string) (age time.Duration, ok bool) {
	if d.blocked.records == 0 {
		return 0, false
	}
	var latest time.Time
	for i := range d.spans {
		if s := &d.spans[i]; s.locked() && s.member == member && s.lockExpiry.After(latest) {
			latest = s.lockExpiry
		}
	}
	return now.Add(d.o.LockFor).Sub(latest), !latest.IsZero()
}

// locked reports whether a member may be processing the records.
func (s *span) locked() bool { return s.state == shares.Acquired && s.pendingWrite == 0 }

// loadLock converts a span that an earlier leader has stored as acquired. The last permitted delivery is not counted, so failovers alone never
// exhaust the delivery limit.
func (d *Delivery) loadLock(s *span) {
	if d.keys == nil {
		s.state = shares.Available
	} else if !d.hasOneDeliveryLeft(s) {
		s.count++
	}
}

// resumeLocks starts the locks that New has loaded. Those that previous knows continue, with their members.
func (d *Delivery) resumeLocks(now time.Time, previous *Delivery) {
	for i := range d.spans {
		if s := &d.spans[i]; s.state == shares.Acquired {
			s.lockExpiry = now.Add(d.o.LockFor)
		}
	}
	if previous == nil {
		return
	}
	for _, known := range previous.spans {
		if !known.locked() {
			continue
		}
		spans := d.between(max(known.first, d.start), min(known.last, d.end-1))
		for i := range spans {
			if s := &spans[i]; s.state == shares.Acquired {
				s.member, s.lockExpiry, s.count = known.member, known.lockExpiry, max(s.count, known.count)
			}
		}
	}
}

// retryWrite handles a failed write of an ordered group.
func (d *Delivery) retryWrite(write int64) {
	for i := range d.spans {
		switch s := &d.spans[i]; {
		case s.pendingWrite != write:
		case s.state == shares.Acquired: // the member has not received the records
			s.state, s.member, s.lockExpiry, s.pendingWrite = shares.Available, "", time.Time{}, 0
			s.count--
		default:
			s.pendingWrite = d.nextWrite
		}
	}
	for _, b := range d.sent {
		if b.State != shares.Acquired {
			d.queueWrite(b)
		}
	}
	d.storeLocks()
}

// HasLocks reports whether any record is acquired.
func (d *Delivery) HasLocks() bool {
	return slices.ContainsFunc(d.spans, func(s span) bool { return s.state == shares.Acquired })
}

// AwaitsMembers reports whether a member could still acknowledge records.
func (d *Delivery) AwaitsMembers() bool {
	return slices.ContainsFunc(d.spans, func(s span) bool { return s.state == shares.Acquired && s.member != "" })
}

// Retire frees the memory that Resume does not need. Afterwards, only the locks and backoffs are valid.
func (d *Delivery) Retire() {
	if d.keys != nil {
		d.waiting.remove(d.start, d.end, func(e *entry) bool { return e.due == ended && e.count == 0 })
		d.keys, d.blocked = nil, waitingSet{}
	}
}
