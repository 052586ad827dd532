package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// queueChecks tracks the records that were delivered to members of the share group, and their acknowledgements. It
// checks that accepted records are not redelivered, that all others are, and that no stored delivery count is lost.
type queueChecks struct {
	s     *Sim
	fates map[kafkaproto.TopicPartition]map[kafkaproto.Offset]*fate
}

// fate is that of a record.
type fate struct {
	deliveries int
	given      kafkaproto.LeaderEpoch // the latest in which a member got the record
	// stored is the highest delivery count for which an acknowledgement was confirmed to a member.
	stored   int16
	accepted time.Duration // when an acceptance was confirmed to a member; 0: never
	by       string
	// ended is set if the record may be finished: a member has accepted or rejected it, and that acknowledgement has
	// not definitely failed.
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

// waived reports whether records may be lost, of the partition, the share coordinator or the group coordinator.
func (q *queueChecks) waived(id kafkaproto.TopicPartition) bool {
	c := &q.s.check
	return c.part(id).waived != "" || c.part(q.s.shareState(id)).waived != "" || c.part(q.s.groupPartition(shareGroup)).waived != ""
}

// given is called when the leader of an epoch has delivered records to a member. A former leader that does not know of
// its successor may deliver records that others have accepted, but it must not confirm their acknowledgements.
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

// shown checks that a member receives all records that it has acquired.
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

// ackResult is a member's acknowledgement of records, and the leader's response.
type ackResult struct {
	who   string
	taken []delivery.Taken
	acks  []delivery.Ack         // one for each of taken
	epoch kafkaproto.LeaderEpoch // of the leader that responded
	err   error
}

// acknowledged is called when a member learns the result of its acknowledgements, or never will.
func (q *queueChecks) acknowledged(id kafkaproto.TopicPartition, in *ackResult) {
	rejected := errors.Is(in.err, kafkaproto.ErrInvalidRecordState) || errors.Is(in.err, kafkaproto.ErrInvalidRequest) || errors.Is(in.err, kafkaproto.ErrShareSessionNotFound)
	for i, a := range in.acks {
		for n, what := range a.Types {
			at := a.First + kafkaproto.Offset(n)
			f := q.of(id, at)
			f.ended = f.ended || what != delivery.Release && !rejected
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

// accepted is called when a member's acceptance of a record is confirmed. No later leader may have delivered that
// record. The same leader may have: it also confirms a late acceptance if another member has finished the record.
func (q *queueChecks) accepted(id kafkaproto.TopicPartition, at kafkaproto.Offset, f *fate, in *ackResult) {
	if f.accepted == 0 {
		f.accepted, f.by = q.s.now(), in.who
	}
	if f.given > in.epoch && !q.waived(id) {
		q.s.check.fail("%s: in leader epoch %d %s successfully accepted offset %d, which was delivered in epoch %d", q.s.name(id), in.epoch, in.who, at, f.given)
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
