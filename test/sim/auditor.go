package sim

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// auditor is a consumer with isolation.level=read_committed. It reads what movers write, from the first record to the last.
type auditor struct {
	client
	positions [maxMovedPartitions]kafkaproto.Offset
}

func (a *auditor) start() {
	for n := range a.s.plan.movedPartitions {
		a.poll(kafkaproto.TopicPartition{Topic: a.s.moved, Partition: kafkaproto.PartitionID(n)})
	}
}

// poll reads a partition again and again, until the run is over.
func (a *auditor) poll(id kafkaproto.TopicPartition) {
	a.s.later(a.dice().between(20*time.Millisecond, 400*time.Millisecond), "auditor polls", func() {
		to, epoch := a.leader(id)
		if to == 0 {
			a.refresh(func() { a.poll(id) })
			return
		}
		if a.dice().percent(60) {
			a.list(id, to, epoch)
		}
		from := a.positions[id.Partition]
		a.call(a.replica(id, to), "/fetch", requestTimeout, func(l *process, reply func(any)) { l.consumeCommitted(id, epoch, from, reply) }, func(v any, err error) {
			f, ok := v.(fetchedCommitted)
			if err == nil && ok {
				err = f.err
			}
			a.took(id, from, f, err)
			a.poll(id)
		})
	})
}

func (a *auditor) took(id kafkaproto.TopicPartition, from kafkaproto.Offset, f fetchedCommitted, err error) {
	if err != nil {
		if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) {
			a.s.check.outOfRange(id, from, a.name)
			a.positions[id.Partition] = 0
			return
		}
		a.refresh(func() {})
		return
	}
	next, err := committedRecords(f, from, func(r record) { a.s.check.txns.wasShown(id, r, a.name) })
	if err != nil {
		a.s.check.fail("%s was sent records of %s from %d on that can't be read: %v", a.name, a.s.name(id), from, err)
	}
	a.positions[id.Partition] = next
}

// list requests the last stable offset, which must never decrease.
func (a *auditor) list(id kafkaproto.TopicPartition, to int32, epoch kafkaproto.LeaderEpoch) {
	known := a.s.check.txns.stable[id]
	a.call(to, "/list", requestTimeout, func(l *process, reply func(any)) { l.latest(id, epoch, true, reply) }, func(v any, err error) {
		if result, ok := v.(listed); ok && err == nil && result.err == nil {
			a.s.check.txns.checkLastStable(id, result, known, a.name)
		}
	})
}

// fetchedCommitted is the response to a read_committed fetch.
type fetchedCommitted struct {
	fetched
	aborted []log.AbortedTxn // sorted by their first offset
}

func (l *process) consumeCommitted(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset, reply func(any)) {
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(fetchedCommitted{fetched: fetched{err: err}})
		return
	}
	res := l.read(p, partition.ReadRequest{
		Offset: from, MaxBytes: 8 << 10, MinOneBatch: true, ReadCommitted: true, CurrentLeaderEpoch: epoch, LastFetchedEpoch: -1, ReplicaID: -1, FlushedEnd: -1,
	})
	if res.Err != nil {
		reply(fetchedCommitted{fetched: fetched{err: res.Err}})
		return
	}
	out := fetchedCommitted{aborted: res.Aborted}
	out.records, out.err = readSpans(res.Read)
	reply(out)
}

// committedRecords leaves out the records of aborted transactions, as Kafka's consumers do: a transaction in the list begins at its first
// offset, and ends at the next abort marker of its producer. It returns the offset from which to go on.
func committedRecords(f fetchedCommitted, from kafkaproto.Offset, each func(record)) (next kafkaproto.Offset, err error) {
	next = from
	aborts, upcoming := map[kafkaproto.ProducerID]bool{}, f.aborted
	err = eachBatch(f.records, func(b kafkaproto.Batch) error {
		for len(upcoming) > 0 && upcoming[0].First <= b.LastOffset() {
			aborts[upcoming[0].Producer] = true
			upcoming = upcoming[1:]
		}
		next = max(next, b.NextOffset())
		if b.IsControl() {
			kind, _, err := b.ControlType()
			if kind == kafkaproto.ControlAbort {
				delete(aborts, b.ProducerID())
			}
			return err
		}
		if b.IsTransactional() && aborts[b.ProducerID()] {
			return nil
		}
		return recordsOf(b, func(r record) {
			if r.offset >= from {
				each(r)
			}
		})
	})
	return next, err
}
