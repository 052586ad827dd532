package gapcheck

import (
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// ErrExpired means that the mirror needs a tombstone or a transaction marker that the source no longer has.
var ErrExpired = errors.New("expired at the source before it was copied (delete.retention.ms)")

// NoHorizon is the result of Check if nothing that the mirror needs is due to expire.
const NoHorizon kafkaproto.Timestamp = math.MaxInt64

// Input describes a mirror partition and its source.
type Input struct {
	Mirror, Source Reader
	// Start is the higher of the two log start offsets. End is the mirror's log end offset.
	Start, End kafkaproto.Offset
	// Aborted reports whether a transactional batch of the mirror is aborted there.
	Aborted func(kafkaproto.Batch) (bool, error)
	// Open holds the first offsets of the transactions that are open at End.
	Open map[kafkaproto.ProducerID]kafkaproto.Offset
	// RetainedSince is now minus delete.retention.ms: no marker written later can have expired.
	RetainedSince kafkaproto.Timestamp
	// MaxKeys bounds memory. With more unexplained keys than this, the logs are read several times.
	MaxKeys int
}

// Check returns an error that wraps ErrExpired if continuing the copy would not converge to the source. Otherwise it
// returns the earliest delete horizon among the tombstones and markers that the mirror still needs.
//
// For example, the mirror has key A at offset 10, and the source no longer has that offset. A later committed value or
// tombstone for A at the source explains the difference, and the mirror will copy it. If the source has no record for
// A, a tombstone has expired, and the mirror would keep A forever.
func Check(in Input) (kafkaproto.Timestamp, error) {
	return checkShard(&in, shard{seed: maphash.MakeSeed(), count: 1})
}

// shard selects the keys whose hash modulo count is index.
type shard struct {
	seed         maphash.Seed
	index, count uint64
}

var errTooManyKeys = errors.New("too many keys for one pass")

func checkShard(in *Input, s shard) (kafkaproto.Timestamp, error) {
	p := &pass{
		Input: in, shard: s, horizon: NoHorizon, unexplained: keyOffsets{},
		open: map[kafkaproto.ProducerID]*transaction{}, uncommitted: map[kafkaproto.ProducerID]keyOffsets{},
	}
	for producer, first := range in.Open {
		p.open[producer] = &transaction{first: first, unexplained: keyOffsets{}}
	}
	if err := p.run(); !errors.Is(err, errTooManyKeys) {
		return p.horizon, err
	}
	low, err := checkShard(in, shard{s.seed, s.index, 2 * s.count})
	if err != nil {
		return 0, err
	}
	high, err := checkShard(in, shard{s.seed, s.index + s.count, 2 * s.count})
	return min(low, high), err
}

// keyOffsets maps the hash of a key to its latest offset.
type keyOffsets map[uint64]kafkaproto.Offset

// transaction is a transaction that is open at the end of the mirror.
type transaction struct {
	first       kafkaproto.Offset
	unexplained keyOffsets
	retained    bool // the source has one of its batches, so compaction has not touched its marker
	ended       bool // its marker was found
}

// pass reads both logs once, in offset order.
type pass struct {
	*Input
	shard       shard
	unexplained keyOffsets // committed records that only the mirror has
	open        map[kafkaproto.ProducerID]*transaction
	uncommitted map[kafkaproto.ProducerID]keyOffsets // source records that explain a key once they commit
	newest      kafkaproto.Timestamp                 // max timestamp in the mirror
	gap         bool                                 // the source lacks an offset between End and the current batch
	horizon     kafkaproto.Timestamp
}

func (p *pass) run() error {
	mirror := cursor{read: p.Mirror, offset: p.Start, end: p.End}
	source := cursor{read: p.Source, offset: p.Start, end: math.MaxInt64}
	local, err := mirror.next()
	if err != nil {
		return err
	}
	for local != nil || !p.settled() {
		expected := max(source.offset, p.End)
		remote, err := source.next()
		if err != nil {
			return err
		}
		for local != nil && (remote == nil || local.BaseOffset() <= remote.BaseOffset()) {
			if err := p.mirrorBatch(local, remote); err != nil {
				return err
			}
			if local, err = mirror.next(); err != nil {
				return err
			}
		}
		if remote == nil {
			return p.verdict()
		}
		p.gap = p.gap || remote.NextOffset() > p.End && leavesGap(remote, expected)
		if err := p.sourceBatch(remote); err != nil {
			return err
		}
	}
	return nil
}

// settled reports whether the remainder of the source cannot change the result.
func (p *pass) settled() bool {
	for _, t := range p.open {
		if len(t.unexplained) > 0 || !t.retained && !t.ended {
			return false
		}
	}
	return len(p.unexplained) == 0
}

// verdict returns the result once the end of the source is reached.
func (p *pass) verdict() error {
	for producer, t := range p.open {
		if len(t.unexplained) > 0 || !t.retained && !t.ended && p.gap {
			return t.markerExpired(producer)
		}
	}
	if len(p.unexplained) > 0 {
		return fmt.Errorf("the tombstone for the key at offset %d %w", slices.Min(slices.Collect(maps.Values(p.unexplained))), ErrExpired)
	}
	return nil
}

func (t *transaction) markerExpired(producer kafkaproto.ProducerID) error {
	return fmt.Errorf("the marker for the transaction of producer %d at offset %d %w", producer, t.first, ErrExpired)
}

// transactionOf returns the open transaction that a batch may belong to, or nil.
func (p *pass) transactionOf(b kafkaproto.Batch) *transaction {
	if t := p.open[b.ProducerID()]; t != nil && !t.ended && b.IsTransactional() && b.LastOffset() >= t.first {
		return t
	}
	return nil
}

// eachKey visits the records of a batch whose keys are in the shard.
func (p *pass) eachKey(b kafkaproto.Batch, visit func(key uint64, r kafkaproto.Record)) error {
	if b.NumRecords() == 0 {
		return nil
	}
	return kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		if key := maphash.Bytes(p.shard.seed, r.Key); r.Key != nil && r.Offset >= p.Start && key%p.shard.count == p.shard.index {
			visit(key, r)
		}
		return nil
	})
}

// mirrorBatch collects the records of local that the source lacks. remote is the source's next batch, or nil. Compaction preserves a
// batch's base offset.
func (p *pass) mirrorBatch(local, remote kafkaproto.Batch) error {
	p.newest = max(p.newest, local.MaxTimestamp())
	shared := remote != nil && remote.BaseOffset() == local.BaseOffset()
	if local.IsControl() || shared && remote.CRC() == local.CRC() {
		return nil
	}
	keys := p.unexplained
	t := p.transactionOf(local)
	if t != nil {
		keys = t.unexplained
	} else if local.IsTransactional() {
		if aborted, err := p.Aborted(local); aborted || err != nil {
			return err
		}
	}
	atSource := map[kafkaproto.Offset]bool{}
	if shared {
		if err := p.eachKey(remote, func(_ uint64, r kafkaproto.Record) { atSource[r.Offset] = true }); err != nil {
			return err
		}
	}
	err := p.eachKey(local, func(key uint64, r kafkaproto.Record) {
		switch {
		case atSource[r.Offset]:
		case r.Value == nil && t == nil:
			p.explain(key, r.Offset)
		default:
			keys[key] = r.Offset
		}
	})
	if err == nil && len(keys) > p.MaxKeys {
		return errTooManyKeys
	}
	return err
}

func (p *pass) sourceBatch(b kafkaproto.Batch) error {
	if b.IsControl() {
		return p.sourceMarker(b)
	}
	if t := p.transactionOf(b); t != nil && b.BaseOffset() < p.End {
		t.retained = true
	}
	if p.settled() || b.Unreadable() { // compaction ignores the keys of such a batch
		return nil
	}
	return p.eachKey(b, func(key uint64, r kafkaproto.Record) {
		if !p.needs(key) {
			return
		}
		if r.Value == nil {
			p.dependOn(b)
		}
		if !b.IsTransactional() {
			p.explain(key, r.Offset)
			return
		}
		if p.uncommitted[b.ProducerID()] == nil {
			p.uncommitted[b.ProducerID()] = keyOffsets{}
		}
		p.uncommitted[b.ProducerID()][key] = r.Offset
	})
}

func (p *pass) sourceMarker(b kafkaproto.Batch) error {
	producer := b.ProducerID()
	t := p.transactionOf(b)
	if b.NumRecords() == 0 { // compaction kept only the header
		if t != nil {
			return t.markerExpired(producer)
		}
		return nil
	}
	kind, _, err := b.ControlType()
	if err != nil {
		return err
	}
	if kind == kafkaproto.ControlCommit {
		for key, offset := range p.uncommitted[producer] {
			p.explain(key, offset)
		}
	}
	delete(p.uncommitted, producer)
	if t == nil {
		return nil
	}
	// The mirror will apply this marker to t, although it may belong to a later transaction of the producer. An abort
	// only hides records that the source has removed anyway. A commit is wrong if t's own marker was an abort that
	// expired in the gap. That is possible only if the source has none of t's batches, there is a gap, and the mirror's
	// newest record is old enough for a later marker to have expired. Even if the timestamps mislead, t's keys must
	// still be superseded, so the latest values are correct.
	t.ended = true
	p.dependOn(b)
	if kind == kafkaproto.ControlAbort {
		clear(t.unexplained)
	} else if !t.retained && p.gap && p.newest <= p.RetainedSince {
		return t.markerExpired(producer)
	}
	return nil
}

func (p *pass) needs(key uint64) bool {
	for _, t := range p.open {
		if _, ok := t.unexplained[key]; ok {
			return true
		}
	}
	_, ok := p.unexplained[key]
	return ok
}

// explain applies a committed record, which supersedes the earlier ones with its key.
func (p *pass) explain(key uint64, offset kafkaproto.Offset) {
	if p.unexplained[key] < offset {
		delete(p.unexplained, key)
	}
	for _, t := range p.open {
		if t.unexplained[key] < offset {
			delete(t.unexplained, key)
		}
	}
}

// dependOn records that the mirror has to copy a batch before it expires.
func (p *pass) dependOn(b kafkaproto.Batch) {
	if horizon, ok := b.DeleteHorizon(); ok && b.NextOffset() > p.End {
		p.horizon = min(p.horizon, horizon)
	}
}
