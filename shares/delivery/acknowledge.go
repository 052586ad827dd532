package delivery

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
)

// Ack tells what a member has done with records. Types has one entry for each, or one for all.
type Ack struct {
	First, Last kafkaproto.Offset
	Types       []AckType
}

// AckType has Kafka's numbers.
type AckType = int8

// What a member can say of a record.
const (
	Gap     AckType = 0 // there is none at this offset
	Accept  AckType = 1
	Release AckType = 2 // somebody else may have it
	Reject  AckType = 3 // nobody can use it
	Renew   AckType = 4 // it needs more time
)

// Acknowledge takes a member's answers, all or none. They count when the write of the returned number is done; 0: at once. Kafka: SharePartition.acknowledge.
func (d *Delivery) Acknowledge(now time.Time, member string, acks []Ack) (write int64, err error) {
	next := d.start
	for i := range acks {
		if next, err = d.check(member, &acks[i], next); err != nil {
			d.tidy()
			return 0, err
		}
	}
	for i := range acks {
		if max(acks[i].First, d.storedStart) <= min(acks[i].Last, d.start-1) { // given up, but the next leader would not know
			d.unstored, write = true, d.round
		}
		for a := acks[i]; a.First <= a.Last; {
			run := a.run()
			if d.apply(now, run, a.Types[0]) {
				write = d.round
			}
			if a.First = run.Last + 1; len(a.Types) > 1 {
				a.Types = a.Types[run.Last-run.First+1:]
			}
		}
	}
	d.tidy()
	return write, nil
}

// run returns the first records to which the same happened.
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

// check tells whether a member has the records of an Ack. next is the first that was not named yet.
func (d *Delivery) check(member string, a *Ack, next kafkaproto.Offset) (kafkaproto.Offset, error) {
	switch {
	case a.First > a.Last || len(a.Types) == 0 || len(a.Types) > 1 && int64(len(a.Types)) != int64(a.Last-a.First)+1:
		return next, kafkaproto.ErrInvalidRequest
	case a.Last < d.start:
		return next, nil // done already, or gone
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
		case s.write != 0:
			return next, kafkaproto.ErrInvalidRecordState.With("The record state is invalid. The acknowledgement of delivery could not be completed.")
		case s.state != shares.Acquired:
			return next, kafkaproto.ErrInvalidRecordState.With("The batch cannot be acknowledged. The batch is not in the acquired state.")
		case s.member != member:
			return next, kafkaproto.ErrInvalidRecordState.With("Member is not the owner of offset")
		}
	}
	return a.Last + 1, nil
}

// apply does what a member said. It tells whether that has to be stored.
func (d *Delivery) apply(now time.Time, r Taken, t AckType) bool {
	spans := d.between(max(r.First, d.start), r.Last)
	for i := range spans {
		switch s := &spans[i]; t {
		case Renew:
			s.until = now.Add(d.o.LockFor)
			continue
		case Accept:
			d.settle(s, shares.Acknowledged, 0)
		case Release:
			d.settle(s, shares.Available, 0)
		case Reject:
			d.settle(s, shares.Archived, Rejected)
		case Gap:
			d.settle(s, shares.Archived, 0)
		}
		spans[i].write = d.round
	}
	return t != Renew && len(spans) > 0
}

// Release gives back all that a member has. It counts when the write of the returned number is done; 0: it had nothing.
func (d *Delivery) Release(member string) (write int64) {
	for i := range d.spans {
		if s := &d.spans[i]; s.state == shares.Acquired && s.member == member {
			d.settle(s, shares.Available, 0)
			s.write, write = d.round, d.round
		}
	}
	return write
}
