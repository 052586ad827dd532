package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// kind says what a piece describes. It is stored in the high bits of the partition number, so older releases skip all but data pieces as
// those of an unknown partition. Within a round, the planner reads a log's pieces in descending order of kind.
type kind uint8

const (
	kindData       kind = iota // new records, or a full copy within one round
	kindCopy                   // records of a periodic full copy, which may span rounds
	kindCopyEnd                // that copy has caught up, and replaces all data pieces up to this round
	kindState                  // From: generation; Cut: epoch of the last record; Since: round in which its data is the pinned manifest
	kindIncomplete             // the log could not be read up to Next; Whole: because cleanup had not waited
	kindSummary                // a roundSummary; it belongs to no log
)

const kindShift = 28

func (p *piece) kind() kind { return kind(p.Partition >> kindShift) }

func (p *piece) setKind(k kind) {
	p.Partition = p.log().Partition | kafkaproto.PartitionID(k)<<kindShift
}

func (p *piece) log() kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: p.Topic, Partition: p.Partition & (1<<kindShift - 1)}
}

// roundSummary names what a round depends on.
type roundSummary struct {
	metadata  kafkaproto.Timestamp // of the current metadata object; 0 unless the active controller wrote the round
	oldest    kafkaproto.Timestamp // of the oldest round that a restore to this one reads
	retention kafkaproto.Timestamp // backup.retention.ms
	label     kafkaproto.Timestamp // 0 if it equals the round's number
	held      bool                 // cleanup has waited for the round, or the round has a kindIncomplete piece; see partition.BackupHold
}

func (s roundSummary) piece() piece {
	p := piece{Since: s.metadata, From: kafkaproto.Offset(s.oldest), Next: kafkaproto.Offset(s.retention), Cut: kafkaproto.Offset(s.label)}
	p.Whole = s.held
	p.setKind(kindSummary)
	return p
}

// summaryAt merges the summaries of all nodes' rounds at one time. ok is false if one is unreadable or comes from an older release.
func (c *Catalog) summaryAt(ctx context.Context, at kafkaproto.Timestamp) (s roundSummary, ok bool, err error) {
	return c.summaryOf(ctx, at, slices.DeleteFunc(c.at(at), func(id chunkID) bool { return !id.last }))
}

// summaryOf is summaryAt for the last chunks of only some nodes.
func (c *Catalog) summaryOf(ctx context.Context, at kafkaproto.Timestamp, ends []chunkID) (s roundSummary, ok bool, err error) {
	tables, err := c.tables(ctx, ends)
	s.oldest = at
	s.held = true
	ok = true
	for _, t := range tables {
		if len(t.pieces) == 0 || t.pieces[len(t.pieces)-1].kind() != kindSummary {
			s.held = false
			ok = false
			continue
		}
		p := t.pieces[len(t.pieces)-1]
		s.held = s.held && p.Whole
		s.metadata = max(s.metadata, p.Since)
		s.oldest = min(s.oldest, kafkaproto.Timestamp(p.From))
		s.retention = max(s.retention, kafkaproto.Timestamp(p.Next))
		s.label = max(s.label, kafkaproto.Timestamp(p.Cut))
	}
	return s, ok, err
}

// encodePinned wraps a manifest in a record batch, which is what older releases expect in a piece when they verify it.
func encodePinned(m *tier.Manifest) []byte {
	pinned := *m
	pinned.Dropped = nil
	pinned.Epochs = nil // the footers have them
	b := kafkaproto.NewBuilder()
	b.Append(kafkaproto.Record{Value: pinned.Encode()})
	return mustBatch(b)
}

func decodePinned(data []byte) (m *tier.Manifest, err error) {
	b, _, err := kafkaproto.NextBatch(data)
	if err == nil {
		err = kafkaproto.Records(b, func(r kafkaproto.Record) (err error) {
			m, err = tier.DecodeManifest(r.Value)
			return err
		})
	}
	if err == nil && m == nil {
		err = fmt.Errorf("%w: empty pinned manifest", ErrDamaged)
	}
	return m, err
}
