package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares/delivery"
)

// queueChecks has what members of the share group were given, and what they said of it: what was accepted does not come again, the rest does, and no
// delivery is forgotten that was stored.
type queueChecks struct {
	s     *Sim
	fates map[kafkaproto.TopicPartition]map[kafkaproto.Offset]*fate
}

// fate is that of a record.
type fate struct {
	deliveries int
	given      kafkaproto.LeaderEpoch // the latest in which a member got the record
	// stored is with how many deliveries a member was told that its answer counts.
	stored   int16
	accepted time.Duration // when a member was told that its acceptance counts; 0: never
	by       string
	// ended says that the record may be done with: a member has accepted or rejected it, and was not told that this does not count.
	ended bool
}

func (q *queueChecks) of(id kafkaproto.TopicPartition, at kafkaproto.Offset) *fate {
	if q.fates == nil {
		q.fates = map[kafkaproto.TopicPartition]map[kafkaproto.Offset]*fate{}
	}
	if q.fates[id] == nil {
		q.fates[id] = map[kafkaproto.Offset]*fate{}
	}
	f := q.fates[id][at]
	if f == nil {
		f = &fate{}
		q.fates[id][at] = f
	}
	return f
}

// waived tells whether records may be lost: the partition's, those of the share coordinator, or those of the group's coordinator.
func (q *queueChecks) waived(id kafkaproto.TopicPartition) bool {
	c := &q.s.check
	return c.part(id).waived != "" || c.part(q.s.shareState(id)).waived != "" || c.part(q.s.groupPartition(shareGroup)).waived != ""
}

// given is called when the leader of an epoch has given records to a member. A former leader that has not heard of its successor may give what others have
// accepted, but what it is told of that must not count.
func (q *queueChecks) given(epoch kafkaproto.LeaderEpoch, id kafkaproto.TopicPartition, member string, taken []delivery.Taken, at time.Duration) {
	known := q.s.known(id)
	bound := (known == nil || known.LeaderEpoch == epoch) && !q.waived(id)
	for _, t := range taken {
		for o := t.First; o <= t.Last; o++ {
			f := q.of(id, o)
			f.deliveries++
			f.given = max(f.given, epoch)
			switch {
			case !bound:
			case f.accepted > 0 && f.accepted < at:
				q.s.check.fail("%s: %s is given offset %d, which %s has accepted", q.s.name(id), member, o, f.by)
				return
			case t.Count <= f.stored:
				q.s.check.fail("%s: %s is given offset %d as delivery %d, and %d are stored", q.s.name(id), member, o, t.Count, f.stored)
				return
			}
		}
	}
}

// shown checks that a member gets the records that it is to answer for.
func (q *queueChecks) shown(id kafkaproto.TopicPartition, got delivered, who string) {
	has := map[kafkaproto.Offset]bool{}
	bad := eachBatch(got.records, func(b kafkaproto.Batch) error {
		return recordsOf(b, func(r record) {
			q.s.check.seen(id, r, who)
			has[r.offset] = true
		})
	})
	for _, t := range got.taken {
		for o := t.First; o <= t.Last && bad == nil; o++ {
			if !has[o] {
				bad = fmt.Errorf("offset %d is missing", o)
			}
		}
	}
	if bad != nil {
		q.s.check.fail("%s was sent records of %s that can't be read: %v", who, q.s.name(id), bad)
	}
}

// said is what a member has said of records, and what it was told of that.
type said struct {
	who   string
	taken []delivery.Taken
	acks  []delivery.Ack         // one for each of taken
	epoch kafkaproto.LeaderEpoch // of the leader that has answered
	err   error
}

// answered is called when a member hears whether its answers count, or will never hear of it.
func (q *queueChecks) answered(id kafkaproto.TopicPartition, in *said) {
	refused := errors.Is(in.err, kafkaproto.ErrInvalidRecordState) || errors.Is(in.err, kafkaproto.ErrInvalidRequest) || errors.Is(in.err, kafkaproto.ErrShareSessionNotFound)
	for i, a := range in.acks {
		for n, what := range a.Types {
			at := a.First + kafkaproto.Offset(n)
			f := q.of(id, at)
			f.ended = f.ended || what != delivery.Release && !refused
			if in.err != nil {
				continue
			}
			f.stored = max(f.stored, in.taken[i].Count)
			if what == delivery.Accept {
				q.accepted(id, at, f, in)
			}
		}
	}
}

// accepted is called when a member was told that it has done a record. No later leader may have given it to anybody. The same leader may have: a member
// that answers too late is told so, too, if another one has done the record.
func (q *queueChecks) accepted(id kafkaproto.TopicPartition, at kafkaproto.Offset, f *fate, in *said) {
	if f.accepted == 0 {
		f.accepted, f.by = q.s.now(), in.who
	}
	if f.given > in.epoch && !q.waived(id) {
		q.s.check.fail("%s: in leader epoch %d %s is told that it has done offset %d, which was given in epoch %d", q.s.name(id), in.epoch, in.who, at, f.given)
	}
}

// missing names an acknowledged record that no member has accepted; empty if there is none.
func (q *queueChecks) missing() string {
	if len(q.s.sharers) == 0 {
		return ""
	}
	t := q.s.topics[0]
	for n := range t.partitions {
		id := t.partition(n)
		if q.waived(id) {
			continue
		}
		for o := range kafkaproto.Offset(len(q.s.check.part(id).committed)) {
			if f := q.of(id, o); !f.ended && f.deliveries < shareLimit {
				return fmt.Sprintf("offset %d of %s, which was delivered %d times, is not done", o, q.s.name(id), f.deliveries)
			}
		}
	}
	return ""
}
