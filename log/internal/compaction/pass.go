package compaction

import (
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/producer"
)

// Rules holds the inputs of a pass other than the map.
type Rules struct {
	Now             kafkaproto.Timestamp
	DeleteRetention time.Duration // delete.retention.ms
	// Aborted lists the aborted transactions that start below the end of the pass, sorted by First, unless Pass.ExpectAborted adds them.
	Aborted []producer.AbortedTxn
	// Last has an element for each known producer (producer.Table.LastRecords).
	Last map[kafkaproto.ProducerID]producer.LastRecord
	// Bound is the first uncleanable offset. At least the header of the batch that ends there is retained.
	Bound kafkaproto.Offset
	// ReplicaLags suspends the expiry of tombstones and markers: see log.ReplicaChecker.
	ReplicaLags bool
	// ExpiryLimit suspends it from an offset on, unless it is nil: see log.TombstoneLimiter.
	ExpiryLimit *kafkaproto.Offset
}

// expired reports whether the tombstones or the marker in a batch may be removed.
func (r *Rules) expired(b kafkaproto.Batch) bool {
	horizon, set := b.DeleteHorizon()
	return set && horizon <= r.Now && !r.ReplicaLags && (r.ExpiryLimit == nil || b.NextOffset() <= *r.ExpiryLimit)
}

// cleanCounts counts the input and the output of a pass.
type cleanCounts struct {
	batchesRead, batchesKept int64
	recordsRead, recordsKept int64
	bytesRead, bytesKept     int64
	rebuilt                  int64 // batches that were changed, not copied as they are
	keyless                  int64 // records that were removed because they have no key
	// horizon is the earliest delete horizon of the retained tombstones and markers, or NoTimestamp if there are none.
	// After that time another pass has something to remove, even if nothing was appended.
	horizon kafkaproto.Timestamp
}

// Pass filters the batches of a log (Kafka's Cleaner.cleanInto).
type Pass struct {
	rules  Rules
	m      *Map
	order  cleanOrder
	txns   cleanTxns
	counts cleanCounts
	keep   []bool // for each record of the current batch, whether it is retained
	out    []byte // the current batch, if it was changed
}

// NewPass returns a pass that removes the records that a complete map supersedes.
func NewPass(m *Map, rules Rules) *Pass {
	p := &Pass{m: m, rules: rules, counts: cleanCounts{horizon: kafkaproto.NoTimestamp}}
	p.txns.start(rules.Aborted)
	return p
}

// ExpectAborted is like Map.ExpectAborted.
func (p *Pass) ExpectAborted(txns []producer.AbortedTxn) {
	p.txns.upcoming = append(p.txns.upcoming, txns...)
}

// Filter filters the next batch. It returns nil if the batch is removed, b itself if it is unchanged, or else a new
// batch that is valid until the next call. Batches from m.upTo on are unchanged. After an error, which wraps
// ErrCorrupt, the results of the whole pass must be discarded.
func (p *Pass) Filter(b kafkaproto.Batch) (kafkaproto.Batch, error) {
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

// decide returns the filtered batch and its number of records.
func (p *Pass) decide(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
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

// marker filters a transaction marker. It is retained while any batch of its transaction remains. After that, the first
// pass sets its delete horizon, and a pass after the horizon removes it.
func (p *Pass) marker(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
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
func (p *Pass) data(b kafkaproto.Batch) (out kafkaproto.Batch, kept int, err error) {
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
	if err != nil && b.Unreadable() {
		return b, int(b.NumRecords()), nil
	} else if err != nil {
		return nil, 0, err
	}
	p.counts.keyless += keyless
	if kept == 0 {
		return p.withoutRecords(b), 0, nil
	}
	return p.filtered(b, kept, tombstones)
}

// filtered returns b with the kept records that p.keep selects. expires indicates that they need a delete horizon,
// because they include a tombstone or a marker whose transaction has no batch left.
func (p *Pass) filtered(b kafkaproto.Batch, kept int, expires bool) (kafkaproto.Batch, int, error) {
	horizon, set := b.DeleteHorizon()
	fresh := kafkaproto.NoTimestamp
	// If the map ends inside this batch, the keys after its end are not cleaned yet, so the horizon is left to the next
	// pass.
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

// horizon returns the delete horizon that the pass sets, or NoTimestamp if it would overflow.
func (r *Rules) horizon() kafkaproto.Timestamp {
	wait := kafkaproto.Timestamp(r.DeleteRetention.Milliseconds())
	if r.Now < 0 || wait < 0 || r.Now > math.MaxInt64-wait {
		return kafkaproto.NoTimestamp
	}
	return r.Now + wait
}

// withoutRecords handles a batch of which no record is retained. It returns an empty batch if b is the last one of its
// producer or of the cleanable part, and nil otherwise.
func (p *Pass) withoutRecords(b kafkaproto.Batch) kafkaproto.Batch {
	if !p.isLast(b) && b.NextOffset() != p.rules.Bound {
		return nil
	}
	if len(b) == kafkaproto.BatchHeaderLen && b.NumRecords() == 0 && !b.HasDeleteHorizon() {
		return b
	}
	p.out = b.AppendEmptied(p.out[:0])
	return p.out
}

// isLast reports whether b is the last batch of its producer: the last data batch or, if the producer has only markers,
// a marker with its current epoch.
func (p *Pass) isLast(b kafkaproto.Batch) bool {
	if b.ProducerID() < 0 {
		return false
	}
	last, ok := p.rules.Last[b.ProducerID()]
	switch {
	case !ok:
		return false
	case last.Data >= 0:
		return b.LastOffset() == last.Data
	}
	return b.IsControl() && b.ProducerEpoch() == last.Epoch
}
