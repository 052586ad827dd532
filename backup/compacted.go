package backup

// Releases up to 0.8.0 did not hold compaction for the backup (partition.BackupHold). A round could therefore read a log from which records
// had been removed in favour of ones that the restore point lacks, or aborts: decisions in __transaction_state, commits of offsets, and
// the records of compacted topics. This file finds such points. Only their own rounds matter, because the removal was seconds before them.
//
// A round does not say how far compaction had got, but its records do. Missing offsets show that compaction has run. A key that occurs for
// the second time shows that it has ended before that record, because it would have removed the first. The point is exact if that record
// is not later than the first one in doubt. A log without transactions has none in doubt, and is reported only if its last offsets are missing.

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	compactedEarly = "compaction removed records before the round had read them, so transactions may be partial, and keys or group offsets outdated"
	prunedEarly    = "its start was deleted just before the round, so share groups may lose their positions"
)

// removedEarly returns the gaps of a point whose rounds have not held the cleanup of logs.
func (c *Catalog) removedEarly(ctx context.Context, p Point, wants func(*controller.Topic) bool) ([]string, error) {
	s, _, err := c.summaryAt(ctx, p.round)
	if err != nil || s.held {
		return nil, err
	}
	chunks := c.at(p.round)
	tables, err := c.tables(ctx, chunks)
	if err != nil {
		return nil, err
	}
	scans := map[kafkaproto.TopicPartition]*compactionScan{}
	shares := map[kafkaproto.TopicPartition]*piece{}
	for id, span := range spansOf(tables) {
		t, ok := p.image.TopicByID(id.Topic)
		switch {
		case !ok || !wants(t):
		case t.Name == kafkaproto.ShareGroupsTopic:
			if span.Start > 0 && (span.Cut < span.Next || span.Whole) { // a deletion during the round makes the piece whole
				shares[id] = &span
			}
		case isCompacted(p.image, t) && span.From < span.Next:
			scans[id] = newCompactionScan(t.Name, span, p.label())
		}
	}
	gaps, err := c.prunedShares(ctx, p, shares)
	if err != nil || len(scans) == 0 {
		return gaps, err
	}
	err = c.eachPiece(ctx, chunks, pieceReader{
		wants: func(_ chunkID, p *piece) bool {
			s := scans[p.log()]
			return s != nil && p.kind() == s.span.kind() && p.Epoch == s.span.Epoch
		},
		take:     func(id kafkaproto.TopicPartition, data []byte) error { return scans[id].add(data) },
		skip:     func(error) {}, // the restore reports corrupt data
		progress: c.Progress,
	})
	for id, s := range scans {
		if !s.exact() {
			gaps = append(gaps, logName(s.topic, id)+": "+compactedEarly)
		}
	}
	slices.Sort(gaps)
	return gaps, err
}

// isCompacted reports whether a topic is compacted, and no mirror, whose source's compaction leaves gaps too.
func isCompacted(image *controller.Image, t *controller.Topic) bool {
	if t.Origin != nil && t.Origin.Link != "" {
		return false
	}
	policy := config.Canonical(image.Config(controller.TopicConfig, t.Name), "cleanup.policy")
	return t.Name == kafkaproto.OffsetsTopic || t.Name == kafkaproto.TransactionsTopic || strings.Contains(policy, "compact")
}

// spansOf joins, for each log, the pieces of one point's rounds that a restore to that point reads.
func spansOf(tables []table) map[kafkaproto.TopicPartition]piece {
	spans := map[kafkaproto.TopicPartition]piece{}
	copies := map[kafkaproto.TopicPartition]piece{}
	join := func(into map[kafkaproto.TopicPartition]piece, p piece) {
		earlier, ok := into[p.log()]
		if ok && earlier.Epoch > p.Epoch {
			return
		}
		if ok && earlier.Epoch == p.Epoch {
			p.From = min(p.From, earlier.From)
			p.Whole = p.Whole || earlier.Whole
		}
		into[p.log()] = p
	}
	for _, t := range tables {
		for _, p := range t.pieces {
			switch p.kind() {
			case kindData:
				join(spans, p)
			case kindCopy:
				join(copies, p)
			case kindCopyEnd:
				if full, ok := copies[p.log()]; ok {
					full.Cut = p.Cut
					spans[p.log()] = full
				}
			}
		}
	}
	return spans
}

// prunedShares returns the gaps of logs of __share_group_state whose start has advanced in the point's round. The snapshots that replace the
// deleted records may lie beyond the cut.
func (c *Catalog) prunedShares(ctx context.Context, p Point, spans map[kafkaproto.TopicPartition]*piece) (gaps []string, _ error) {
	earlier := map[kafkaproto.TopicPartition]*piece{}
	for id := range spans {
		earlier[id] = nil
	}
	err := c.findLastPieces(ctx, p.round-1, earlier)
	for id, span := range spans {
		if earlier[id] != nil && earlier[id].Start < span.Start {
			gaps = append(gaps, logName(kafkaproto.ShareGroupsTopic, id)+": "+prunedEarly)
		}
	}
	return gaps, err
}

// maxScannedKeys limits the memory of a compactionScan. Without further keys, it only finds less evidence of exactness.
const maxScannedKeys = 1 << 20

// compactionScan follows the batches of one log in one round.
type compactionScan struct {
	topic string
	span  piece
	point kafkaproto.Timestamp

	next      kafkaproto.Offset
	compacted bool              // offsets are missing
	repeated  kafkaproto.Offset // the first record after the missing ones whose key has occurred before; span.Next if there is none
	keys      map[uint64]struct{}

	doubt  kafkaproto.Offset // the first record that may be taken back; span.Next if there is none
	open   map[kafkaproto.ProducerID]kafkaproto.Offset
	active bool // the log has recent transactions
}

var keySeed = maphash.MakeSeed()

func newCompactionScan(topic string, span piece, point kafkaproto.Timestamp) *compactionScan {
	return &compactionScan{
		topic: topic, span: span, point: point, next: span.From, repeated: span.Next, doubt: span.Next,
		keys: map[uint64]struct{}{}, open: map[kafkaproto.ProducerID]kafkaproto.Offset{},
	}
}

func (s *compactionScan) add(data []byte) error {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return err
		}
		data = rest
		s.noteDoubt(b)
		if b.BaseOffset() > s.next || int64(b.NumRecords()) <= int64(b.LastOffsetDelta()) {
			s.compacted = true
			s.repeated = s.span.Next
		}
		s.next = b.NextOffset()
		if !b.IsControl() {
			_ = kafkaproto.RecordsWithoutHeaders(b, s.noteKey) // compaction keeps an unreadable batch, so it is no evidence
		}
	}
	return nil
}

func (s *compactionScan) noteKey(r kafkaproto.Record) error {
	hash := maphash.Bytes(keySeed, r.Key)
	if _, seen := s.keys[hash]; seen {
		s.repeated = min(s.repeated, r.Offset)
	} else if len(s.keys) < maxScannedKeys {
		s.keys[hash] = struct{}{}
	}
	return nil
}

func (s *compactionScan) noteDoubt(b kafkaproto.Batch) {
	if s.topic == kafkaproto.TransactionsTopic {
		if b.MaxTimestamp() > s.point-3*skewMillis { // it may replace the decision about a marker in doubt
			s.doubt = min(s.doubt, b.BaseOffset())
			s.active = true
		}
		return
	}
	if !b.IsTransactional() {
		return
	}
	id := b.ProducerID()
	if _, ok := s.open[id]; !ok {
		s.open[id] = b.BaseOffset()
	}
	if !b.IsControl() {
		return
	}
	if markerInDoubt(b, s.point) {
		s.doubt = min(s.doubt, s.open[id])
	}
	delete(s.open, id)
	s.active = s.active || b.MaxTimestamp() > s.point-millis(active)
}

func (s *compactionScan) exact() bool {
	if s.next < s.span.Next { // compaction has passed the high watermark
		return false
	}
	if !s.compacted || (!s.active && len(s.open) == 0) {
		return true
	}
	doubt := slices.Min(append(slices.Collect(maps.Values(s.open)), s.doubt))
	return s.repeated <= doubt && s.repeated < s.span.Next
}
