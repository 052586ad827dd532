package modeltest

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
)

// The model remembers every record that was ever sent. Retention and compaction run at their own pace on each replica, so the model does
// not predict one log. It divides the records into those that a consumer must see, may see and must not see.

const (
	unknownOffset = -1
	never         = math.MaxInt64
)

type isolation int8

const (
	readUncommitted isolation = iota
	readCommitted
)

func (i isolation) String() string { return [...]string{"read_uncommitted", "read_committed"}[i] }

type outcome string

const (
	open      outcome = "open"
	committed outcome = "commit"
	aborted   outcome = "abort"
)

type transaction struct {
	outcome    outcome
	ended      time.Time // when EndTxn was acknowledged
	partitions []*partition
	offsets    map[*partition]int64 // consumer offsets that take effect on commit
}

type topicConfig struct {
	Policy          string
	RetentionMs     int64 `json:",omitempty"` // 0: unlimited
	RetentionBytes  int64 `json:",omitempty"` // 0: unlimited
	DelayCompaction bool  `json:",omitempty"` // min.compaction.lag.ms is longer than the run
	KeepTombstones  bool  `json:",omitempty"` // delete.retention.ms is longer than the run
	LongSegments    bool  `json:",omitempty"` // segment.ms is longer than the run
}

func (c topicConfig) deletes() bool  { return strings.Contains(c.Policy, "delete") }
func (c topicConfig) compacts() bool { return strings.Contains(c.Policy, "compact") }

type topic struct {
	name        string
	id          [16]byte
	config      topicConfig
	delayMs     int64 // delivery.delay.ms
	evicted     bool  // some records may be only in the object store
	diskless    bool
	wasDiskless bool // it stays tiered
	partitions  []*partition
}

func (t *topic) addPartition() *partition {
	p := &partition{topicPartition: topicPartition{t.name, int32(len(t.partitions))}, topic: t, offsets: map[string]int64{}}
	t.partitions = append(t.partitions, p)
	return p
}

func (t *topic) setConfig(c topicConfig) {
	t.config = c
	for _, p := range t.partitions {
		for _, rec := range p.records {
			rec.exposeTo(c)
		}
	}
}

type partition struct {
	topicPartition
	topic     *topic
	records   []*record        // in the order of sending
	end       int64            // the high watermark has reached this offset
	deletedTo int64            // by DeleteRecords
	offsets   map[string]int64 // committed, by group
	shared    bool             // the share group consumes the partition
}

type batch struct {
	records    []*record
	txn        *transaction // nil outside transactions
	timestamp  int64
	compressed bool
	stamped    bool // the broker replaces the timestamp
	// base is unknownOffset until the batch is acknowledged with acks=all or fetched. Until then it may or may not be in the log.
	base int64
	// absent lists the offset ranges that were read while base was unknown.
	absent [][2]int64

	// What any topic config since the write has allowed.
	compactable      bool
	tombstonesExpire bool
	expiresAt        int64
}

type record struct {
	*batch
	delta int64
	id    string
	key   string
	value []byte // nil in a tombstone

	delivered bool      // to the share group
	accepted  bool      // by the share group
	retryAt   time.Time // the earliest end of its redelivery backoff
}

// newBatch adds a batch that is about to be sent. Each character of keys is a record's key; upper case is a tombstone for that key.
func (p *partition) newBatch(id int, keys string, txn *transaction) *batch {
	b := &batch{txn: txn, timestamp: time.Now().UnixMilli(), compressed: len(keys) > 2 && id%2 == 0, base: unknownOffset, expiresAt: never}
	b.stamped = p.topic.delayMs > 0
	b.exposeTo(p.topic.config)
	for i, key := range keys {
		rec := &record{batch: b, delta: int64(i), id: fmt.Sprintf("%d.%d", id, i), key: string(unicode.ToLower(key))}
		if !unicode.IsUpper(key) {
			rec.value = []byte("value " + rec.id)
			if id%3 == 0 {
				rec.value = append(rec.value, packablePadding...)
			}
		}
		b.records = append(b.records, rec)
	}
	p.records = append(p.records, b.records...)
	return b
}

// packablePadding makes the leader pack a batch, unless it is compressed.
var packablePadding = strings.Repeat(".", 2500)

func (b *batch) exposeTo(c topicConfig) {
	b.compactable = b.compactable || c.compacts() && !c.DelayCompaction
	b.tombstonesExpire = b.tombstonesExpire || b.compactable && !c.KeepTombstones
	if c.deletes() && c.RetentionMs > 0 {
		b.expiresAt = min(b.expiresAt, b.timestamp+c.RetentionMs)
	}
	if c.deletes() && c.RetentionBytes > 0 {
		b.expiresAt = b.timestamp
	}
}

func (b *batch) placed() bool { return b.base != unknownOffset }

func (b *batch) outcome() outcome {
	if b.txn == nil {
		return committed
	}
	return b.txn.outcome
}

func (rec *record) offset() int64 { return rec.base + rec.delta }

func (rec *record) String() string {
	return fmt.Sprintf("record %s (offset %d, key %s, tombstone %t, %s)", rec.id, rec.offset(), rec.key, rec.value == nil, rec.outcome())
}

// acknowledge records the offset of a write with acks=all.
func (p *partition) acknowledge(b *batch, base int64) error {
	if base < p.end {
		return fmt.Errorf("%v: write acknowledged at offset %d, but the high watermark had reached %d", p, base, p.end)
	}
	b.base = base
	p.end = base + int64(len(b.records))
	return nil
}

// firstOpen returns the first offset at or above from that belongs to an open transaction.
func (p *partition) firstOpen(from int64) int64 {
	for _, rec := range p.records {
		if rec.placed() && rec.outcome() == open && rec.offset() >= from {
			return rec.offset()
		}
	}
	return never
}

// superseded reports whether a committed record with the same key lies between rec and the offset `below`.
func (p *partition) superseded(rec *record, below int64) bool {
	return slices.ContainsFunc(p.records, func(later *record) bool {
		return later.key == rec.key && later.outcome() == committed && later.placed() && rec.offset() < later.offset() && later.offset() < below
	})
}

func (rec *record) isExpiringTombstone() bool {
	return rec.value == nil && rec.tombstonesExpire && rec.outcome() == committed
}

func (p *partition) mayBeCompacted(rec *record) bool {
	if !rec.compactable || rec.outcome() == open {
		return false
	}
	// An unacknowledged tombstone may have deleted the key and expired before any consumer saw it.
	unseenTombstone := slices.ContainsFunc(p.records, func(other *record) bool {
		return other.key == rec.key && !other.placed() && other.isExpiringTombstone() && other.timestamp >= rec.timestamp
	})
	return rec.outcome() == aborted || rec.isExpiringTombstone() || p.superseded(rec, never) || unseenTombstone
}

// observe matches a fetched record with the model. From then on every replica must have it at that offset.
func (p *partition) observe(got fetchedRecord, level isolation) (*record, error) {
	i := slices.IndexFunc(p.records, func(rec *record) bool { return rec.id == got.id })
	if i < 0 {
		return nil, fmt.Errorf("offset %d has record %q, which was never written to this partition", got.offset, got.id)
	}
	rec := p.records[i]
	if !rec.placed() {
		rec.base = got.offset - rec.delta
		wasAbsent := slices.ContainsFunc(rec.absent, func(r [2]int64) bool { return r[0] <= got.offset && got.offset < r[1] })
		if wasAbsent && !rec.compactable {
			return nil, fmt.Errorf("%v was absent from an earlier read", rec)
		}
	}
	sameTime := got.timestamp == rec.timestamp || got.stamped && got.timestamp > rec.timestamp
	switch {
	case p.topic.delayMs > 0 && time.Now().UnixMilli() < got.timestamp+p.topic.delayMs:
		return nil, fmt.Errorf("%v is delivered before it is due", rec)
	case got.offset != rec.offset():
		return nil, fmt.Errorf("%v appears at offset %d", rec, got.offset)
	case got.key != rec.key || !sameTime || !bytes.Equal(got.value, rec.value) || (got.value == nil) != (rec.value == nil):
		return nil, fmt.Errorf("%v has changed: key %q, value %.40q, timestamp %d", rec, got.key, got.value, got.timestamp)
	case level == readCommitted && rec.outcome() != committed:
		return nil, fmt.Errorf("%v is visible", rec)
	}
	return rec, nil
}

// view is what a consumer received for the offsets from `from` up to `to`.
type view struct {
	level    isolation
	logStart int64
	from, to int64
	records  []fetchedRecord
}

// errResurrected is a violation only if it persists: a tombstone can expire between two fetches of one read.
var errResurrected = errors.New("a deleted key is back")

// check compares a view with the model, and returns the model's records that it contains.
func (p *partition) check(v view) ([]*record, error) {
	var seen []*record
	for _, got := range v.records {
		rec, err := p.observe(got, v.level)
		if err != nil {
			return nil, err
		}
		if len(seen) > 0 && seen[len(seen)-1].offset() >= rec.offset() {
			return nil, fmt.Errorf("%v is repeated or out of order", rec)
		}
		seen = append(seen, rec)
	}
	for _, rec := range p.records {
		if slices.Contains(seen, rec) || v.level == readCommitted && rec.outcome() != committed {
			continue
		}
		if err := p.checkAbsent(rec, v, seen); err != nil {
			return nil, err
		}
	}
	return seen, nil
}

func (p *partition) checkAbsent(rec *record, v view, seen []*record) error {
	switch offset := rec.offset(); {
	case !rec.placed():
		rec.absent = append(rec.absent, [2]int64{max(v.from, v.logStart), v.to})
	case offset < v.logStart:
		if offset >= p.deletedTo && rec.expiresAt > time.Now().UnixMilli() && !p.mayBeCompacted(rec) {
			return fmt.Errorf("log start offset %d has passed %v, which is neither deleted nor expired", v.logStart, rec)
		}
	case offset < v.from || offset >= v.to:
	case !p.mayBeCompacted(rec):
		return fmt.Errorf("%v is missing", rec)
	case rec.value == nil && rec.outcome() == committed:
		for _, last := range slices.Backward(seen) {
			if last.key != rec.key || last.outcome() != committed {
				continue
			}
			if last.offset() < offset && last.value != nil && !p.superseded(rec, never) {
				return fmt.Errorf("%w: %v is present without %v", errResurrected, last, rec)
			}
			break
		}
	}
	return nil
}

// checkOffsets checks Kafka's invariants between the offsets in a fetch response.
func (p *partition) checkOffsets(logStart, lastStable, highWatermark int64) error {
	switch {
	case logStart > lastStable || lastStable > highWatermark:
		return fmt.Errorf("want log start offset %d <= last stable offset %d <= high watermark %d", logStart, lastStable, highWatermark)
	case logStart < p.deletedTo:
		return fmt.Errorf("log start offset is %d after DeleteRecords to %d", logStart, p.deletedTo)
	case lastStable > p.firstOpen(logStart):
		return fmt.Errorf("last stable offset %d has passed the open transaction at %d", lastStable, p.firstOpen(logStart))
	}
	return nil
}
