package copyback

// How a sender selects the records of a batch.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

const (
	// maxCopyBytes limits a batch before compression. A larger record gets a batch of its own.
	maxCopyBytes = 900 << 10
	// recordGrowth bounds the bytes by which a record's offset and timestamp grow in another batch.
	recordGrowth = 16
	minReadBytes = 16 << 10
)

// partitionBytes returns the size of a partition's next read.
func (s *sender) partitionBytes(p *outgoing) int {
	return min(cmp.Or(p.readBytes, maxCopyBytes), s.maxRoundBytes())
}

// buildBatches is step 2. It reports whether a partition has a batch, or a mark to store.
func (s *sender) buildBatches(ctx context.Context, due []*outgoing) (progressed bool) {
	now := s.copier.now()
	var list []*outgoing
	for _, p := range due {
		if s.uncopiedOffsets(p) > 0 {
			list = append(list, p)
		} else {
			p.backlog = false
		}
	}
	if len(list) > 0 {
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel = 1
		req.MaxBytes = int32(s.maxRoundBytes())
		req.MinBytes = 1
		req.MaxWaitMillis = int32(PollInterval.Milliseconds()) // for records in an object store
		throttle, err := fetchAll(ctx, &s.local, req, list, func(p *outgoing, row *kmsg.FetchRequestTopicPartition) kafkaproto.TopicID {
			row.FetchOffset = p.mark.Next
			row.CurrentLeaderEpoch = int32(p.Epoch)
			row.PartitionMaxBytes = int32(s.partitionBytes(p))
			return p.P.ID().Topic
		}, func(p *outgoing, got *kmsg.FetchResponseTopicPartition) {
			p.servedAt = now
			s.check(p, s.buildBatch(ctx, p, got))
		})
		s.checkAll(list, err)
		env.Sleep(ctx, s.copier.Node.Clock, time.Duration(throttle)*time.Millisecond)
	}
	return slices.ContainsFunc(due, func(p *outgoing) bool { return p.unstored })
}

// selection has the limits of a batch, and collects its records.
type selection struct {
	builder    *kafkaproto.Builder
	digest     recordDigest
	next, end  int64 // the records below next are selected
	space      int64
	superseded func(kafkaproto.Record) bool
}

var errBatchFull = errors.New("the batch is full")

func (c *selection) add(r kafkaproto.Record) error {
	offset := int64(r.Offset)
	if offset < c.next || (c.superseded != nil && c.superseded(r)) {
		return nil
	}
	c.space -= int64(r.Size + recordGrowth)
	if offset >= c.end || (c.space < 0 && c.builder.Count() > 0) {
		c.next = min(offset, c.end)
		return errBatchFull
	}
	c.builder.Append(r)
	c.digest.add(r)
	return nil
}

// newSelection returns the limits of a partition's next batch.
func (s *sender) newSelection(ctx context.Context, p *outgoing, got *kmsg.FetchResponseTopicPartition) (c *selection, err error) {
	image, m := s.copier.Node.Quorum.Image(), p.mark
	s.builder.Reset()
	s.builder.Codec = kafkaproto.CodecNone
	c = &selection{builder: s.builder, next: m.Next, end: math.MaxInt64}
	// The source's limit is no lower than this cluster's. A codec may expand the records a little.
	c.space = min(maxCopyBytes, copying.Limit(s.copier.Node.TopicConfig(image, p.Topic, "max.message.bytes"))/8*7-kafkaproto.BatchHeaderLen)
	for _, pending := range m.Pending { // so that retries do not add to them
		if pending.Next > m.Next {
			c.end = min(c.end, pending.Next)
		}
	}
	if !strings.Contains(s.copier.Node.TopicConfig(image, p.Topic, "cleanup.policy"), "compact") {
		return c, nil
	}
	if readers := s.copier.readers.Load(); readers != nil { // compaction prevents counting, so the mark passes through each group's offset
		offsets := (*readers)[p.topicPartition]
		if i, _ := slices.BinarySearch(offsets, m.Next+1); i < len(offsets) {
			c.end = min(c.end, offsets[i])
		}
	}
	if m.Next < p.shared.End {
		c.superseded, err = s.findSuperseded(ctx, p, got)
	}
	return c, err
}

// lacks reports whether the source needs a committed batch that follows the mark.
func (p *outgoing) lacks(batch kafkaproto.Batch) bool {
	return copying.Boundary{End: p.shared.End, Open: p.mark.Carried}.Precedes(batch)
}

// buildBatch sets p.batch and makes it pending, or advances the mark if the response has no records to copy.
func (s *sender) buildBatch(ctx context.Context, p *outgoing, got *kmsg.FetchResponseTopicPartition) error {
	if got.ErrorCode != 0 {
		return kafkaproto.ErrorForCode(got.ErrorCode)
	}
	err := s.copier.admit(ctx, p)
	if err != nil {
		return err
	}
	c, err := s.newSelection(ctx, p, got)
	if err != nil {
		return err
	}
	from, used, full := c.next, 0, false
	for batch, committed := range copying.BatchesOf(got) {
		used += len(batch)
		if committed && p.lacks(batch) {
			c.builder.Codec = cmp.Or(c.builder.Codec, batch.ProducedCodec())
			err = visitRecords(batch, c.add)
		}
		full = errors.Is(err, errBatchFull)
		if full {
			break
		}
		if err != nil {
			return err
		}
		c.next = max(c.next, min(int64(batch.NextOffset()), c.end))
	}
	p.backlog = c.next < got.LastStableOffset
	p.adjustReadBytes(used, c.next-from, full && c.space < 0)
	switch {
	case c.builder.Count() > 0:
		return s.finishBatch(p, c)
	case c.next > from:
		p.succeed(0)
		return p.change(s.copier.readers.Load(), func(m *Mark) { m.advance(c.next) })
	}
	return nil
}

// adjustReadBytes makes a read about as large as the records of one batch, which compression may make much smaller than maxCopyBytes.
func (p *outgoing) adjustReadBytes(used int, offsets int64, full bool) {
	if offsets > 0 {
		p.bytesPerOffset = int(max(1, int64(used)/offsets))
	}
	switch current := cmp.Or(p.readBytes, maxCopyBytes); {
	case full:
		p.readBytes = max(minReadBytes, used)
	case used == 0: // the next batch may be larger
		p.readBytes = min(2*current, nodeRoundBytes)
	case p.backlog:
		p.readBytes = max(used, min(current+current/4, maxCopyBytes))
	}
}

func (s *sender) finishBatch(p *outgoing, c *selection) (err error) {
	c.builder.ProducerID = kafkaproto.ProducerID(p.target.Producer)
	c.builder.ProducerEpoch = 0
	c.builder.BaseSequence = p.mark.sequence()
	plainBytes := c.builder.Len()
	p.batch, err = c.builder.AppendBatch(nil)
	if err != nil {
		return err
	}
	pending := pendingBatch{c.next, int32(c.builder.Count()), uint64(c.digest), p.Epoch}
	batch := kafkaproto.Batch(p.batch)
	p.sent = &sentBatch{pendingBatch: pending, bytes: len(batch), plainBytes: plainBytes, crc: batch.CRC(), timestamp: batch.MaxTimestamp()}
	return p.change(s.copier.readers.Load(), func(m *Mark) { m.expect(pending) })
}

// visitRecords is kafkaproto.Records for a batch of this cluster.
func visitRecords(batch kafkaproto.Batch, visit func(kafkaproto.Record) error) error {
	err := batch.CheckCRC()
	if err != nil {
		return err
	}
	err = kafkaproto.Records(batch, visit)
	if err != nil && !errors.Is(err, errBatchFull) {
		return copying.Stopped(fmt.Errorf("the batch at offset %d is unreadable: %w", batch.BaseOffset(), err))
	}
	return err
}

// findSuperseded does for the first part of a carried transaction what compaction would do. The source may have a later record with the
// same key from before the switch, and the copy would replace it with the older value.
func (s *sender) findSuperseded(ctx context.Context, p *outgoing, got *kmsg.FetchResponseTopicPartition) (func(kafkaproto.Record) bool, error) {
	latest := map[string]kafkaproto.Offset{}
	for batch, committed := range copying.BatchesOf(got) {
		if !committed || !p.lacks(batch) || int64(batch.BaseOffset()) >= p.shared.End {
			continue
		}
		err := visitRecords(batch, func(r kafkaproto.Record) error {
			latest[string(r.Key)] = kafkaproto.NoOffset
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	if len(latest) == 0 {
		return nil, nil
	}
	err := s.copier.scan(ctx, &s.local, p.P.ID(), p.mark.Next, p.shared.End, func(batch kafkaproto.Batch, committed bool) error {
		if !committed || p.lacks(batch) {
			return nil
		}
		return visitRecords(batch, func(r kafkaproto.Record) error {
			if _, copied := latest[string(r.Key)]; copied {
				latest[string(r.Key)] = r.Offset
			}
			return nil
		})
	})
	return func(r kafkaproto.Record) bool { return r.Offset < latest[string(r.Key)] }, err
}

// findCarried returns the transactions that were open at the switch, except those that the source has committed too.
func (s *sender) findCarried(ctx context.Context, p *outgoing) (carried []copying.OpenTransaction, _ error) {
	if len(p.shared.Open) == 0 {
		return nil, nil
	}
	starts, err := s.copier.ListOffsets(ctx, []topicPartition{p.topicPartition}, partition.EarliestTimestamp)
	if err != nil {
		return nil, err
	}
	for _, open := range p.shared.Open {
		committed := false
		for from := max(open.First, starts[p.topicPartition]); from < p.shared.End && !committed; {
			got, err := s.copier.Node.FetchPartition(ctx, s.broker, p.atSource(), from, maxScanBytes, true)
			if err == nil {
				err = s.copier.SourceError(got.ErrorCode, "Read", "--topic "+p.Topic)
			}
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(got.AbortedTransactions, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
				return a.ProducerID == open.Producer && a.FirstOffset < p.shared.End
			}) {
				break
			}
			own, next := copying.CommittedBatches(got, func(batch kafkaproto.Batch) bool {
				return int64(batch.ProducerID()) == open.Producer && int64(batch.BaseOffset()) < p.shared.End
			})
			if next <= from {
				return nil, fmt.Errorf("a transaction from before the switch is still open at offset %d of the source", from)
			}
			committed = len(own) > 0
			from = next
		}
		if !committed {
			carried = append(carried, open)
		}
	}
	return carried, nil
}
