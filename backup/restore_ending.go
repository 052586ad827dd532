package backup

// A restore ends with records that are not in the backup: the markers and coordinator records that make its logs consistent with each other.
// They follow from the logs as the backup has them, so they cannot be derived again once some are appended. The restore therefore saves
// them all first. Every replica must get the same ones, so they must not depend on which other logs a node has.

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// ending is the rest of a restore whose logs have all records of the backup.
type ending struct {
	Batches map[string][]kafkaproto.Batch `json:"batches"` // by log
	Bytes   int64                         `json:"bytes"`   // see Restored
	Tiered  int                           `json:"tiered"`
}

func (e *ending) intact() bool {
	for _, batches := range e.Batches {
		for _, b := range batches {
			if _, err := kafkaproto.SingleBatch(b); err != nil || b.CheckCRC() != nil {
				return false
			}
		}
	}
	return true
}

// planEnding makes the logs durable, saves r.state.Ending, and reopens them as a later run would.
func (r *restore) planEnding() error {
	planned := &ending{Batches: map[string][]kafkaproto.Batch{}, Bytes: r.found.Bytes, Tiered: r.found.Tiered}
	err := r.eachLog(func(l *restoredLog) error {
		if !l.begun && l.begin > 0 { // its records were all deleted
			if err := l.log.AdvanceStart(l.begin); err != nil {
				return err
			}
			l.next = l.begin
		}
		if l.origin.Link != "" { // a mirror must stay a prefix of its source
			return nil
		}
		part, _ := r.image.Partition(l.id)
		batches, err := r.lastBatches(l, l.log.Producers(), part.LeaderEpoch)
		if len(batches) > 0 {
			planned.Batches[l.id.String()] = batches
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := r.closeEngines(); err != nil { // Engine.Flush would omit the queued appends
		return err
	}
	r.state.Ending = planned
	if err := r.openEngines(); err != nil {
		return err
	}
	return r.createLogs()
}

// lastBatches returns a log's part of the ending.
func (r *restore) lastBatches(l *restoredLog, producers []log.ProducerState, epoch kafkaproto.LeaderEpoch) (batches []kafkaproto.Batch, err error) {
	next := l.next
	add := func(b kafkaproto.Batch) error {
		b.SetBaseOffset(next)
		b.SetPartitionLeaderEpoch(epoch)
		next = b.NextOffset()
		batches = append(batches, b)
		return l.observe(nil, b)
	}
	for _, p := range producers {
		if p.TxnStart < 0 {
			continue
		}
		if m := r.outcomes.marker(l.place(), p, l.lastMarkers(r.outcomes, p.ID, l.upTo)); m != nil {
			if err := add(m); err != nil {
				return nil, err
			}
		}
	}
	var records []kafkaproto.Record
	switch l.topic {
	case kafkaproto.OffsetsTopic:
		records, err = l.commits.ahead(r.end)
	case kafkaproto.TransactionsTopic:
		records = r.outcomes.renewed(l.id, r.newProducerID(l.id))
	}
	if err == nil && len(records) > 0 {
		err = add(r.batch(records))
	}
	if err == nil && next < l.end { // the last records are an accepted gap; their offsets must not be used again
		next = l.end - 1
		err = add(leaderChange(r.label))
	}
	return batches, err
}

// applyEnding completes a log. It skips what an earlier run has done.
func (r *restore) applyEnding(l *restoredLog) error {
	for _, b := range r.state.Ending.Batches[l.id.String()] {
		if b.BaseOffset() < l.log.Ends().Next {
			continue
		}
		if _, err := l.log.Append(log.Append{Data: b, Follower: true, Origin: log.OriginReplication}); err != nil {
			return err
		}
	}
	if ends := l.log.Ends(); l.start > ends.Start {
		return l.log.AdvanceStart(min(l.start, ends.Next))
	}
	return nil
}

// end returns where a partition ends.
func (r *restore) end(at place) (kafkaproto.Offset, bool) {
	t, ok := r.image.Topic(at.topic)
	if !ok {
		return 0, false
	}
	h := r.logs[kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(at.partition)}]
	if h == nil {
		return 0, false
	}
	return h.end, true
}

// reservedIDs is how many producer ids a partition of __transaction_state may give out in a restore.
const reservedIDs = 1 << 20

// newProducerID returns a function that gives out producer ids for a partition of __transaction_state, below those that brokers will get.
func (r *restore) newProducerID(log kafkaproto.TopicPartition) func() int64 {
	next := producerIDs(r.c.root, r.at) + int64(log.Partition)*reservedIDs
	return func() int64 {
		next++
		return next
	}
}

func (r *restore) batch(records []kafkaproto.Record) kafkaproto.Batch {
	bb := kafkaproto.NewBuilder()
	for _, rec := range records {
		rec.Timestamp = r.label
		bb.Append(rec)
	}
	return mustBatch(bb)
}

func mustBatch(bb *kafkaproto.Builder) kafkaproto.Batch {
	b, err := bb.Batch()
	if err != nil {
		panic(err) // only compression can fail, and there is none
	}
	return b
}

// leaderChange is a control batch that clients skip, as Kafka's own quorum writes it at the start of an epoch.
func leaderChange(at kafkaproto.Timestamp) kafkaproto.Batch {
	bb := kafkaproto.NewBuilder()
	bb.Control = true
	bb.Append(kafkaproto.Record{Timestamp: at, Key: []byte{0, 0, 0, 2}, Value: []byte{0, 0, 0xff, 0xff, 0xff, 0xff, 1, 1, 0}})
	return mustBatch(bb)
}
