package log

import (
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// How compaction by key decides what to remove. A log is cleaned in passes, and a pass has two steps:
//
//  1. A cleanMap reads the dirty part: the records that no pass has cleaned yet. It stores the last offset of each key. The step ends
//     at the first uncleanable offset, or earlier if the map is full.
//  2. A cleanPass gets every batch of the log, from the log's start on, and returns what is left of it. The caller writes that to a
//     sorted file.
//
// Neither does any I/O. Step 2 can't begin at the dirty part: the older records with the same keys are below it, and for each
// transaction marker the pass must know whether a batch of the transaction is left.
//
// What is removed, below the end of the map:
//   - A record, if the map has a later offset for its key. Also a record without a key, which a compacted topic should not have.
//   - All records of aborted transactions.
//   - A tombstone (a record without a value), when its delete horizon has passed. A consumer that reads the log from the start must
//     have delete.retention.ms to see it. So the first pass that finds a tombstone only writes the horizon, now + delete.retention.ms,
//     into the batch.
//   - A transaction marker, in the same way, once its transaction has no batch left.
//
// What stays though its records are removed:
//   - The header of each producer's last batch. Sequence numbers are checked against it after the table of producers was rebuilt from
//     the log.
//   - The header of the batch at the end of the part that can be cleaned, so that the log keeps its end offset if nothing follows.

// cleanRules is what a pass needs to know in addition to the map.
type cleanRules struct {
	now             kafkaproto.Timestamp
	deleteRetention time.Duration // delete.retention.ms
	// aborted are the aborted transactions that begin below the end of the pass, by First.
	aborted []AbortedTxn
	// last are the producers that the log knows (producerTable.lastRecords).
	last map[kafkaproto.ProducerID]lastRecord
	// bound is the first uncleanable offset. At least the header of the batch that ends there stays.
	bound offset
	// replicaLags suspends the expiry of tombstones and markers: see ReplicaChecker.
	replicaLags bool
}

// expired reports whether the tombstones or the marker in a batch may be removed.
func (r *cleanRules) expired(b kafkaproto.Batch) bool {
	horizon, set := b.DeleteHorizon()
	return set && horizon <= r.now && !r.replicaLags
}

// lastRecord is where the last batch of a producer is (Kafka's LastRecord).
type lastRecord struct {
	data  offset // last offset of it, -1 if the producer has only a marker
	epoch kafkaproto.ProducerEpoch
}

// lastRecords returns the last batch of each producer that has written something. The log's lock is held.
func (t *producerTable) lastRecords() map[kafkaproto.ProducerID]lastRecord {
	out := make(map[kafkaproto.ProducerID]lastRecord, t.size())
	for id, p := range t.all() {
		d := &p.written
		if d.epoch < 0 {
			continue
		}
		last := lastRecord{data: -1, epoch: kafkaproto.ProducerEpoch(d.epoch)}
		if d.n > 0 {
			last.data = d.batches[d.n-1].last
		}
		out[id] = last
	}
	return out
}

// cleanCounts are what a pass has read so far and what is left of it.
type cleanCounts struct {
	batchesRead, batchesKept int64
	recordsRead, recordsKept int64
	bytesRead, bytesKept     int64
	rebuilt                  int64 // batches that were changed, not copied as they are
	keyless                  int64 // records that were removed because they have no key
	// horizon is the earliest delete horizon of the tombstones and markers that are left, NoTimestamp if there are none. After it
	// another pass will find something to remove, even if nothing was written.
	horizon kafkaproto.Timestamp
}

// cleanPass decides what is left of each batch (Kafka's Cleaner.cleanInto).
type cleanPass struct {
	rules  cleanRules
	m      *cleanMap
	order  cleanOrder
	txns   cleanTxns
	counts cleanCounts
	keep   []bool // for each record of the current batch, whether it stays
	out    []byte // the current batch, if it was changed
}

func newCleanPass(m *cleanMap, rules cleanRules) *cleanPass {
	p := &cleanPass{m: m, rules: rules, counts: cleanCounts{horizon: kafkaproto.NoTimestamp}}
	p.txns.start(rules.aborted)
	return p
}

// abortedWithoutBatches returns the aborted transactions of which no batch is left below the end of the pass. The log must forget them
// in the same step in which their markers are removed. Otherwise readers would take everything that the producer wrote later for
// aborted.
func (p *cleanPass) abortedWithoutBatches() []AbortedTxn { return p.txns.withoutBatches }

// batch returns what is left of the next batch: nil if it is removed, b itself if it does not change, or a new batch, which is valid
// until the next call. Batches from m.upTo on do not change. After an error, which wraps ErrCorrupt, the results of the whole pass must
// not be used.
func (p *cleanPass) batch(b kafkaproto.Batch) (kafkaproto.Batch, error) {
	if err := p.order.check(b); err != nil {
		return nil, err
	}
	out, kept, err := p.decide(b)
	if err != nil {
		return nil, brokenBatch(b, err)
	}
	c := &p.counts
	c.batchesRead, c.recordsRead, c.bytesRead = c.batchesRead+1, c.recordsRead+int64(b.NumRecords()), c.bytesRead+int64(len(b))
	if out == nil {
		return nil, nil
	}
	c.batchesKept, c.recordsKept, c.bytesKept = c.batchesKept+1, c.recordsKept+int64(kept), c.bytesKept+int64(len(out))
	if &out[0] != &b[0] {
		c.rebuilt++
	}
	return out, nil
}

// decide returns what is left of a batch, and how many records that has.
func (p *cleanPass) decide(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
	switch {
	case b.BaseOffset() >= p.m.upTo():
		return b, int(b.NumRecords()), nil
	case b.IsControl():
		return p.marker(b)
	case p.txns.addData(b):
		return p.withoutRecords(b), 0, nil
	}
	return p.data(b)
}

// marker decides about a transaction marker. While a batch of its transaction is left, it stays. After that, the first pass sets its
// delete horizon, and a pass after the horizon removes it.
func (p *cleanPass) marker(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
	empty, err := p.txns.addMarker(b)
	if err != nil {
		return nil, 0, err
	}
	if b.NumRecords() == 0 || empty && p.rules.expired(b) {
		return p.withoutRecords(b), 0, nil
	}
	if !empty {
		return b, int(b.NumRecords()), nil
	}
	p.keep = append(p.keep[:0], true)
	return p.filtered(b, 1, true)
}

// data removes records from a data batch that is not aborted.
func (p *cleanPass) data(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
	expired := p.rules.expired(b)
	tombstones, keyless := false, int64(0)
	p.keep = p.keep[:0]
	deltas := deltaOrder{last: b.LastOffsetDelta(), prev: -1}
	err = kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		if err := deltas.check(r.OffsetDelta); err != nil {
			return err
		}
		keep := true
		if r.Offset < p.m.upTo() {
			keep = r.Key != nil && r.Offset >= p.m.last(r.Key) && (r.Value != nil || !expired)
			tombstones = tombstones || keep && r.Value == nil
			if r.Key == nil {
				keyless++
			}
		}
		p.keep = append(p.keep, keep)
		if keep {
			kept++
		}
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	p.counts.keyless += keyless
	if kept == 0 {
		return p.withoutRecords(b), 0, nil
	}
	return p.filtered(b, kept, tombstones)
}

// filtered returns b with the records that p.keep selects; kept is their number. expires tells that there is a tombstone, or a marker
// without a transaction, among them: these need a delete horizon.
func (p *cleanPass) filtered(b kafkaproto.Batch, kept int, expires bool) (kafkaproto.Batch, int, error) {
	horizon, set := b.DeleteHorizon()
	fresh := kafkaproto.NoTimestamp
	// If the map ends inside this batch, the keys behind its end are not cleaned yet. So the next pass sets the horizon.
	if expires && !set && b.LastOffset() < p.m.upTo() {
		fresh = p.rules.horizon()
		horizon, set = fresh, fresh != kafkaproto.NoTimestamp
	}
	if expires && set && (p.counts.horizon < 0 || horizon < p.counts.horizon) {
		p.counts.horizon = horizon
	}
	if fresh == kafkaproto.NoTimestamp && kept == len(p.keep) {
		return b, kept, nil
	}
	out, err := b.AppendFiltered(p.out[:0], p.keep, fresh)
	if err != nil {
		return nil, 0, err
	}
	p.out = out
	return out, kept, nil
}

// horizon is the delete horizon that the pass sets, NoTimestamp if it is too large for a timestamp.
func (r *cleanRules) horizon() kafkaproto.Timestamp {
	wait := kafkaproto.Timestamp(r.deleteRetention.Milliseconds())
	if r.now < 0 || wait < 0 || r.now > math.MaxInt64-wait {
		return kafkaproto.NoTimestamp
	}
	return r.now + wait
}

// withoutRecords returns what is left of a batch of which no record stays: its header, if it is the producer's last batch or the last
// one of the part that can be cleaned, otherwise nil.
func (p *cleanPass) withoutRecords(b kafkaproto.Batch) kafkaproto.Batch {
	if !p.isLast(b) && b.NextOffset() != p.rules.bound {
		return nil
	}
	if len(b) == kafkaproto.BatchHeaderLen && b.NumRecords() == 0 && !b.HasDeleteHorizon() {
		return b
	}
	p.out = b.AppendEmptied(p.out[:0])
	return p.out
}

// isLast tells whether b is the last batch of its producer: the last one with data or, if the producer has only a marker, the marker of
// its epoch.
func (p *cleanPass) isLast(b kafkaproto.Batch) bool {
	if b.ProducerID() < 0 {
		return false
	}
	last, ok := p.rules.last[b.ProducerID()]
	switch {
	case !ok:
		return false
	case last.data >= 0:
		return b.LastOffset() == last.data
	}
	return b.IsControl() && b.ProducerEpoch() == last.epoch
}
