package gapcheck

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// ErrIncomplete means that the mirror lacks a record that the source must keep.
var ErrIncomplete = errors.New("was compacted away here, but is still needed at the source")

// Prefix is the part of a mirror, from Start to End, after which copying would continue.
type Prefix struct {
	Mirror, Source Reader
	Start, End     kafkaproto.Offset
	// CompactableUntil is the newest timestamp that the source's config lets compaction remove.
	CompactableUntil kafkaproto.Timestamp
	MaxKeys          int // as in Input
}

// CheckComplete is the converse of Check: every record that only the source has must be aborted or superseded there, or be a tombstone.
// Otherwise the error wraps ErrIncomplete.
func CheckComplete(in Prefix) error {
	for shards := []shard{{seed: maphash.MakeSeed(), count: 1}}; len(shards) > 0; shards = shards[1:] {
		s := shards[0]
		p := completeness{Prefix: &in, shard: s, committed: newWrites(), open: map[kafkaproto.ProducerID]*writes{}}
		if err := p.run(); errors.Is(err, errTooManyKeys) {
			shards = append(shards, shard{s.seed, s.index, 2 * s.count}, shard{s.seed, s.index + s.count, 2 * s.count})
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writes are records of the source that become visible together.
type writes struct {
	missing     keyOffsets        // absent from the mirror, and not superseded so far
	superseding keyOffsets        // later records with the keys of missing ones
	required    kafkaproto.Offset // a missing record that is too new for compaction, or NoOffset
}

func newWrites() *writes { return &writes{keyOffsets{}, keyOffsets{}, kafkaproto.NoOffset} }

// anyMissing returns the offset of any missing record, or NoOffset.
func (w *writes) anyMissing() kafkaproto.Offset {
	for _, offset := range w.missing {
		return offset
	}
	return w.required
}

// completeness is one pass of CheckComplete. It reads both logs once, in offset order.
type completeness struct {
	*Prefix
	shard     shard
	committed *writes
	open      map[kafkaproto.ProducerID]*writes
}

func (p *completeness) run() error {
	mirror := cursor{read: p.Mirror, offset: p.Start, end: math.MaxInt64}
	source := cursor{read: p.Source, offset: p.Start, end: math.MaxInt64}
	for p.committed.required < 0 && (source.offset < p.End || p.anyMissing() >= 0) {
		remote, err := source.next()
		if err != nil {
			return err
		}
		if remote == nil {
			break
		}
		if remote.IsControl() {
			err = p.marker(remote)
		} else if remote.NumRecords() > 0 {
			err = p.batch(remote, &mirror)
		}
		if err != nil {
			return err
		}
	}
	if offset := p.anyMissing(); offset >= 0 {
		return fmt.Errorf("the record at offset %d %w", offset, ErrIncomplete)
	}
	return nil
}

func (p *completeness) anyMissing() kafkaproto.Offset {
	offset := p.committed.anyMissing()
	for _, w := range p.open {
		offset = max(offset, w.anyMissing())
	}
	return offset
}

// mirrored returns a function that reports whether the mirror has, or will copy, a record of a batch.
func (p *completeness) mirrored(remote kafkaproto.Batch, mirror *cursor) (func(kafkaproto.Offset) bool, error) {
	all := func(kafkaproto.Offset) bool { return true }
	if remote.BaseOffset() >= p.End {
		return all, nil
	}
	var present map[kafkaproto.Offset]recordDigest
	local, err := mirror.seek(remote.BaseOffset())
	if err == nil && local != nil && local.BaseOffset() == remote.BaseOffset() {
		if local.CRC() == remote.CRC() {
			return all, nil
		}
		present, err = digests(local, p.shard.seed)
	}
	return func(offset kafkaproto.Offset) bool {
		_, ok := present[offset]
		return ok || offset < p.Start
	}, err
}

func (p *completeness) batch(b kafkaproto.Batch, mirror *cursor) error {
	mirrored, err := p.mirrored(b, mirror)
	if err != nil || mirrored(b.BaseOffset()) && b.Unreadable() { // compaction ignores the keys of such a batch
		return err
	}
	w := p.committed
	if b.IsTransactional() {
		if w = p.open[b.ProducerID()]; w == nil {
			w = newWrites()
			p.open[b.ProducerID()] = w
		}
	}
	err = kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		missing := !mirrored(r.Offset)
		if missing && b.MaxTimestamp() > p.CompactableUntil {
			w.required = r.Offset
		}
		key := maphash.Bytes(p.shard.seed, r.Key)
		if r.Key == nil || key%p.shard.count != p.shard.index {
			return nil
		}
		if w == p.committed {
			p.supersede(key, r.Offset)
		} else if p.isMissing(key) {
			w.superseding[key] = r.Offset
		}
		if missing && r.Value != nil {
			w.missing[key] = r.Offset
		}
		return nil
	})
	if err == nil && max(len(w.missing), len(p.committed.missing)) > p.MaxKeys {
		return errTooManyKeys
	}
	return err
}

func (p *completeness) marker(b kafkaproto.Batch) error {
	w := p.open[b.ProducerID()]
	delete(p.open, b.ProducerID())
	if w == nil || b.NumRecords() == 0 {
		return nil
	}
	if kind, _, err := b.ControlType(); err != nil || kind != kafkaproto.ControlCommit {
		return err
	}
	p.committed.required = max(p.committed.required, w.required)
	for key, offset := range w.missing {
		p.committed.missing[key] = max(p.committed.missing[key], offset)
	}
	for key, offset := range w.superseding {
		p.supersede(key, offset)
	}
	return nil
}

func (p *completeness) isMissing(key uint64) bool {
	for _, w := range p.open {
		if _, ok := w.missing[key]; ok {
			return true
		}
	}
	_, ok := p.committed.missing[key]
	return ok
}

// supersede applies a committed record, which supersedes the earlier missing ones with its key.
func (p *completeness) supersede(key uint64, offset kafkaproto.Offset) {
	if p.committed.missing[key] < offset {
		delete(p.committed.missing, key)
	}
	for _, w := range p.open {
		if w.missing[key] < offset {
			delete(w.missing, key)
		}
	}
}
