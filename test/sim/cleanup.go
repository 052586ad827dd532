package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// cleanupPlan describes a topic of one partition from which records are removed on purpose.
type cleanupPlan struct {
	name                              string
	compact, retention, deleteRecords bool
}

var cleanupPlans = []cleanupPlan{
	{name: "deleted", deleteRecords: true},
	{name: "compacted", compact: true},
	{name: "retained", retention: true, deleteRecords: true},
	{name: "windowed", compact: true, retention: true, deleteRecords: true},
}

// configs leaves delete.retention.ms at its default: as in Kafka, it must exceed the longest outage of a replica.
func (p cleanupPlan) configs() map[string]*string {
	out := map[string]*string{}
	set := func(k, v string) { out[k] = &v }
	set("segment.ms", "1000")
	set("min.cleanable.dirty.ratio", "0.1")
	switch {
	case p.compact && p.deleteRecords:
		set("cleanup.policy", "compact,delete")
	case p.compact:
		set("cleanup.policy", "compact")
	}
	if p.retention {
		set("retention.ms", "5000")
		set("retention.bytes", "2000")
	}
	return out
}

// cleanupWriter is the only client of such a topic. It sends one request at a time and retries it until it succeeds: plain and
// transactional batches, markers, and DeleteRecords at any offset. It is its own transaction coordinator, so it knows every outcome.
type cleanupWriter struct {
	client
	plan      cleanupPlan
	id        kafkaproto.TopicPartition
	records   []*keyedRecord // in the order of their offsets
	open      *txnOutcome    // nil: no transaction is open
	epoch     kafkaproto.ProducerEpoch
	end       kafkaproto.Offset // of the acknowledged records
	deletedTo kafkaproto.Offset // highest offset of a DeleteRecords request
	done      bool
}

// keyedRecord is a record that was sent. Retries may have left copies of it at lower offsets.
type keyedRecord struct {
	key, value string
	offset     kafkaproto.Offset // -1 until it is acknowledged
	txn        *txnOutcome
}

type txnOutcome struct{ committed bool }

func (r *keyedRecord) committed() bool { return r.txn == nil || r.txn.committed }

const cleanupProducer kafkaproto.ProducerID = 1 << 40

func (w *cleanupWriter) next() {
	d := w.dice()
	w.s.later(d.between(20*time.Millisecond, 400*time.Millisecond), "cleanup writer", func() {
		switch {
		case w.open != nil && (w.s.stopping || d.percent(25)):
			w.endTransaction(d.percent(50))
		case w.s.stopping:
			w.done = true
		case w.plan.deleteRecords && d.percent(12):
			w.deleteRecords(max(w.end-kafkaproto.Offset(d.below(25)), 0))
		default:
			w.write(d.percent(60))
		}
	})
}

// send has the leader handle a request, which replies with a partition.AppendResult.
func (w *cleanupWriter) send(handle func(*partition.Partition, kafkaproto.LeaderEpoch, func(partition.AppendResult)), done func(kafkaproto.Offset)) {
	retry := func() {
		w.s.later(100*time.Millisecond, "cleanup writer retries", func() { w.refresh(func() { w.send(handle, done) }) })
	}
	if w.done = w.s.stopping && w.s.check.part(w.id).waived != ""; w.done {
		return // after a loss of records, the request may never be valid again
	}
	to, epoch := w.leader(w.id)
	if to == 0 {
		retry()
		return
	}
	w.call(to, produceLane, requestTimeout, func(l *process, reply func(any)) {
		p, err := l.manager.Partition(w.id)
		if err != nil {
			reply(partition.AppendResult{Err: err})
			return
		}
		go handle(p, epoch, func(r partition.AppendResult) { reply(r) })
	}, func(v any, err error) {
		r, ok := v.(partition.AppendResult)
		if err != nil || !ok || r.Err != nil {
			w.s.note(w.name, "failed at node %d: %v, %v", to, err, r.Err)
			retry()
			return
		}
		done(r.BaseOffset)
		w.next()
	})
}

func (w *cleanupWriter) write(transactional bool) {
	b := kafkaproto.NewBuilder()
	var txn *txnOutcome
	if transactional {
		if w.open == nil {
			w.open = &txnOutcome{}
		}
		txn = w.open
		b.Transactional = true
		b.ProducerID = cleanupProducer
		b.ProducerEpoch = w.epoch
		b.BaseSequence = 0 // not checked, as for a coordinator's batches
	}
	first := len(w.records)
	for range 1 + w.dice().below(6) {
		r := &keyedRecord{key: fmt.Sprint(w.dice().below(12)), value: fmt.Sprint(len(w.records)), offset: kafkaproto.NoOffset, txn: txn}
		w.records = append(w.records, r)
		b.Append(kafkaproto.Record{Timestamp: kafkaproto.Timestamp(startOfTime*1000 + w.s.now().Milliseconds()), Key: []byte(r.key), Value: []byte(r.value)})
	}
	batch, err := b.Batch()
	if err != nil {
		w.s.check.fail("%s: %v", w.name, err)
		return
	}
	w.send(func(p *partition.Partition, epoch kafkaproto.LeaderEpoch, reply func(partition.AppendResult)) {
		p.Append(partition.AppendRequest{Records: slices.Clone(batch), Acks: replication.AcksAll, Timeout: 3 * time.Second, CurrentLeaderEpoch: epoch, Done: reply})
	}, func(base kafkaproto.Offset) {
		w.end = base
		for _, r := range w.records[first:] {
			r.offset = w.end
			w.end++
		}
		w.s.note(w.name, "wrote offsets %d to %d, transactional %v", base, w.end-1, transactional)
	})
}

func (w *cleanupWriter) endTransaction(commit bool) {
	w.open.committed = commit
	w.open = nil
	w.epoch++
	marker := partition.Marker{ProducerID: cleanupProducer, ProducerEpoch: w.epoch, Commit: commit, Version: 2}
	w.send(func(p *partition.Partition, _ kafkaproto.LeaderEpoch, reply func(partition.AppendResult)) {
		p.AppendMarker(partition.MarkerRequest{Marker: marker, Timeout: 3 * time.Second, Done: reply})
	}, func(at kafkaproto.Offset) { w.s.note(w.name, "marker at offset %d, commit %v", at, commit) })
}

func (w *cleanupWriter) deleteRecords(to kafkaproto.Offset) {
	w.deletedTo = max(w.deletedTo, to)
	w.send(func(p *partition.Partition, _ kafkaproto.LeaderEpoch, reply func(partition.AppendResult)) {
		_, err := p.DeleteRecords(to)
		reply(partition.AppendResult{Err: err})
	}, func(kafkaproto.Offset) { w.s.note(w.name, "deleted records below offset %d", to) })
}

// isCleanupTopic reports whether a partition has a cleanupWriter, whose checks replace those that expect every record
// to be retained.
func isCleanupTopic(s *Sim, id kafkaproto.TopicPartition) bool {
	return slices.ContainsFunc(s.cleanups, func(w *cleanupWriter) bool { return w.id == id })
}
