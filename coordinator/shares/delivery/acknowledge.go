package delivery

import (
	"slices"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// Ack acknowledges a range of offsets. Types has one entry per offset, or a single entry for all.
type Ack struct {
	First, Last kafkaproto.Offset
	Types       []AckType
}

// AckType is an acknowledgement type, with Kafka's values (AcknowledgeType).
type AckType = int8

// The acknowledgement types.
const (
	Gap     AckType = 0 // there is no record at this offset
	Accept  AckType = 1
	Release AckType = 2 // make the record available for redelivery
	Reject  AckType = 3 // the record cannot be processed, and must not be redelivered
	Renew   AckType = 4 // extend the acquisition lock
)

// Acknowledge applies all of a member's acknowledgements, or none if any is invalid. They take effect when the write
// with the returned number succeeds, and the caller must not respond before that. A number of 0 means that no write is
// needed. Kafka: SharePartition.acknowledge.
func (d *Delivery) Acknowledge(now time.Time, member string, acks []Ack) (write int64, err error) {
	next := d.start
	for i := range acks {
		if next, err = d.check(member, &acks[i], next); err != nil {
			d.coalesce()
			return 0, err
		}
	}
	for i := range acks {
		// Offsets below start are complete, so acknowledging them succeeds. But start may be ahead of the persisted
		// start offset, for example when an expired lock has archived records. The next leader would deliver those
		// again, so the response waits for a write.
		if max(acks[i].First, d.storedStart) <= min(acks[i].Last, d.start-1) {
			d.dirty, write = true, d.nextWrite
		}
		for a := acks[i]; a.First <= a.Last; {
			run := a.run()
			if d.apply(now, run, a.Types[0]) {
				write = d.nextWrite
			}
			if a.First = run.Last + 1; len(a.Types) > 1 {
				a.Types = a.Types[run.Last-run.First+1:]
			}
		}
	}
	d.coalesce()
	return write, nil
}

// AcknowledgeAndHandBack is Acknowledge for the last request of a client that also releases the records that its
// application has not processed. Those do not back off. Records are processed in order, so a release counts as a
// failure only if the request also accepts or rejects a later record of the same acquisition.
func (d *Delivery) AcknowledgeAndHandBack(now time.Time, member string, acks []Ack) (write int64, err error) {
	if write, err = d.Acknowledge(now, member, acks); err != nil || d.o.Backoff == 0 {
		return write, err
	}
	processed := map[int64]bool{} // by lock expiry, which identifies an acquisition
	for _, a := range slices.Backward(acks) {
		spans := d.between(max(a.First, d.start), a.Last)
		for i := range slices.Backward(spans) {
			s := &spans[i]
			if id := s.lockExpiry.UnixNano(); s.state == shares.Available {
				s.handedBack = !processed[id]
			} else if s.state == shares.Acknowledged || s.cause == Rejected {
				processed[id] = true
			}
		}
	}
	d.coalesce()
	return write, nil
}

// run returns the longest prefix of the range that has a single acknowledgement type.
func (a *Ack) run() Taken {
	r := Taken{First: a.First, Last: a.Last}
	if len(a.Types) > 1 {
		r.Last = a.First
		for n := 1; n < len(a.Types) && a.Types[n] == a.Types[0] && r.Last < a.Last; n++ {
			r.Last++
		}
	}
	return r
}

// check validates an Ack: the member must hold the acquisition lock on all its in-flight offsets, with no write
// pending. next is the offset after the previous Ack of the request, which this one must not overlap. check returns its
// new value.
func (d *Delivery) check(member string, a *Ack, next kafkaproto.Offset) (kafkaproto.Offset, error) {
	switch {
	case a.First > a.Last || len(a.Types) == 0 || len(a.Types) > 1 && int64(len(a.Types)) != int64(a.Last-a.First)+1:
		return next, kafkaproto.ErrInvalidRequest
	case a.Last < d.start:
		return next, nil // already complete, or deleted from the log
	case len(d.spans) == 0:
		return next, kafkaproto.ErrInvalidRecordState.With("Batch record not found. The request batch offsets are not found in the cache.")
	case a.First >= d.end:
		return next, kafkaproto.ErrInvalidRequest.With("Batch record not found. The first offset in request is past acquired records.")
	case a.Last >= d.end:
		return next, kafkaproto.ErrInvalidRequest.With("Batch record not found. The last offset in request is past acquired records.")
	case max(a.First, d.start) < next:
		return next, kafkaproto.ErrInvalidRecordState.With("The record state is invalid. The acknowledgement of delivery could not be completed.")
	}
	for _, t := range a.Types {
		if t < Gap || t > Renew {
			return next, kafkaproto.ErrInvalidRequest.With("Invalid acknowledge type: %v", a.Types)
		}
		if t == Renew && !d.o.Renew {
			return next, kafkaproto.ErrInvalidRecordState.With("Renewing acquisition locks is not enabled for the group.")
		}
	}
	for _, s := range d.between(max(a.First, d.start), a.Last) {
		switch {
		case s.pendingWrite != 0:
			return next, kafkaproto.ErrInvalidRecordState.With("The record state is invalid. The acknowledgement of delivery could not be completed.")
		case s.state != shares.Acquired:
			return next, kafkaproto.ErrInvalidRecordState.With("The batch cannot be acknowledged. The batch is not in the acquired state.")
		case s.member != member:
			return next, kafkaproto.ErrInvalidRecordState.With("Member is not the owner of offset")
		}
	}
	return a.Last + 1, nil
}

// apply applies one acknowledgement type to a range. It reports whether the change must be persisted.
func (d *Delivery) apply(now time.Time, r Taken, t AckType) bool {
	spans := d.between(max(r.First, d.start), r.Last)
	for i := range spans {
		switch s := &spans[i]; t {
		case Renew:
			if s.lockExpiry = now.Add(d.o.LockFor); d.keys != nil {
				d.storeLock(s)
			}
			continue
		case Accept:
			d.transition(s, shares.Acknowledged, 0)
		case Release:
			d.transition(s, shares.Available, 0)
			s.ending = released
			if d.o.Backoff > 0 && r.First == r.Last {
				s.ending = releasedAlone
			}
		case Reject:
			d.transition(s, shares.Archived, Rejected)
		case Gap:
			d.transition(s, shares.Archived, 0)
		}
		spans[i].pendingWrite = d.nextWrite
	}
	return (t != Renew || d.keys != nil) && len(spans) > 0
}

// Release releases all records that a member has acquired. That takes effect when the write with the returned number
// succeeds. The number is 0 if the member had no records, or keeps them because the group is ordered. Kafka:
// SharePartition.releaseAcquiredRecords.
func (d *Delivery) Release(member string) (write int64) {
	if d.keys != nil {
		return 0
	}
	return d.release(member, false)
}

// HandBack is Release for a member that has closed its session. Its records have not failed, so they do not back off.
func (d *Delivery) HandBack(member string) (write int64) { return d.release(member, true) }

func (d *Delivery) release(member string, handedBack bool) (write int64) {
	for i := range d.spans {
		if s := &d.spans[i]; s.state == shares.Acquired && s.member == member {
			d.transition(s, shares.Available, 0)
			s.pendingWrite, write = d.nextWrite, d.nextWrite
			s.handedBack = handedBack && d.o.Backoff > 0
			if s.ending != releasedAlone || !handedBack || d.hasOneDeliveryLeft(s) {
				s.ending = abandoned
			}
		}
	}
	return write
}
