package delivery

import (
	"math"
	"time"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/shares"
)

// backoffState is the redelivery backoff of a span. Its end is computed from the current options, so a config change
// applies to waiting records. It is not persisted, because the share state keeps Kafka's format.
type backoffState struct {
	since  time.Time // zero if the span is not in backoff
	jitter uint8     // maxJitter lengthens the backoff by a fifth
}

const maxJitter = math.MaxUint8

func (w backoffState) pending() bool { return !w.since.IsZero() }

// beginBackoff delays a span if it has just become available. The jitter is a multiplicative hash of the time and the offset.
func (d *Delivery) beginBackoff(now time.Time, s *span) {
	if d.o.Backoff > 0 && s.state == shares.Available {
		s.backoff = backoffState{since: now, jitter: uint8(uint64(now.UnixNano()+int64(s.first)) * 0x9e3779b97f4a7c15 >> 56)}
	}
}

// storeAcquisition stores a span that was just acquired as if it had been released. The next leader then applies the backoff even if this one
// fails before it can store the release or the expiry. Any outcome supersedes this state in the coordinator. The last permitted delivery is not
// counted, so a failover alone never exhausts the delivery limit.
func (d *Delivery) storeAcquisition(s *span) {
	if d.o.Backoff > 0 {
		count := int16(min(int(s.count), d.o.MaxDeliveries-1))
		d.queueWrite(shares.Batch{First: s.first, Last: s.last, State: shares.Available, Count: count})
	}
}

// due returns the end of a span's backoff. Jitter only lengthens it, so the configured backoff is a minimum.
func (d *Delivery) due(s *span) time.Time {
	delay := backoff.Delay(d.o.Backoff, d.o.MaxBackoff, int(s.count)-1)
	delay += delay / 5 * time.Duration(s.backoff.jitter) / maxJitter
	return s.backoff.since.Add(min(delay, d.o.MaxBackoff))
}

// ResumeBackoff restores the backoffs after New. previous is the Delivery that stored the state, whose backoffs
// continue. If it is nil, as after a failover, they restart with the largest jitter, so that none ends earlier than it
// would have.
func (d *Delivery) ResumeBackoff(now time.Time, previous *Delivery) {
	if d.o.Backoff == 0 {
		return
	}
	set := func(spans []span, w backoffState) {
		for i := range spans {
			if spans[i].state == shares.Available {
				spans[i].backoff = w
			}
		}
	}
	set(d.spans, backoffState{since: now, jitter: maxJitter})
	if previous == nil {
		return
	}
	for _, s := range previous.spans {
		if s.state == shares.Available {
			set(d.between(max(s.first, d.start), min(s.last, d.end-1)), s.backoff)
		}
	}
	d.Expire(now)
}

// Resumable reports whether ResumeBackoff can use this Delivery.
func (d *Delivery) Resumable() bool { return d.o.Backoff > 0 && len(d.spans) > 0 }

// Waiting returns the number of records whose backoff ends after now, and the earliest of those ends.
func (d *Delivery) Waiting(now time.Time) (records int64, next time.Time) {
	for i := range d.spans {
		s := &d.spans[i]
		if !s.backoff.pending() {
			continue
		}
		if due := d.due(s); due.After(now) {
			records += int64(s.last-s.first) + 1
			if next.IsZero() || due.Before(next) {
				next = due
			}
		}
	}
	return records, next
}
