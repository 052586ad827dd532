package copyback

// How a sender reads its batches back from the source. It sends a partition's next batch only after it has read the log to its end. So it
// finds the batch of a former leader, and notices copies that no mark explains, for example after a restore of this cluster.

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// readBack is step 1. It reads once, and reports whether it has made progress.
func (s *sender) readBack(ctx context.Context, list []*outgoing) (progressed bool) {
	if len(list) == 0 {
		return false
	}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = int32(s.roundBytes + s.roundBytes/2)
	var outOfRange []*outgoing
	throttle, err := fetchAll(ctx, s.broker, req, list, func(p *outgoing, row *kmsg.FetchRequestTopicPartition) kafkaproto.TopicID {
		p.readAt = max(p.readAt, p.mark.At)
		row.FetchOffset = p.readAt
		row.PartitionMaxBytes = 2 * maxCopyBytes
		if p.sent != nil {
			row.PartitionMaxBytes += int32(p.sent.bytes)
		}
		return p.target.There
	}, func(p *outgoing, got *kmsg.FetchResponseTopicPartition) {
		before := p.readAt
		switch got.ErrorCode {
		case 0:
			s.check(p, s.verifyBatches(p, got))
		case kafkaproto.ErrOffsetOutOfRange.Num:
			outOfRange = append(outOfRange, p)
		default:
			s.check(p, s.copier.SourceError(got.ErrorCode, "Read", "--topic "+p.Topic))
		}
		progressed = progressed || p.readAt > before || !p.unread
	})
	s.checkAll(list, err)
	s.awaitThrottle(ctx, throttle)
	s.checkAll(outOfRange, s.passDeleted(ctx, outOfRange))
	return progressed || len(outOfRange) > 0
}

func (s *sender) verifyBatches(p *outgoing, got *kmsg.FetchResponseTopicPartition) error {
	for batch, rest, err := kafkaproto.NextBatch(got.RecordBatches); err == nil; batch, rest, err = kafkaproto.NextBatch(rest) {
		if int64(batch.ProducerID()) == p.target.Producer && int64(batch.NextOffset()) > p.mark.At {
			if int64(batch.BaseOffset()) < p.mark.At {
				return s.markLost(p)
			}
			err := s.verify(p, batch)
			if err != nil {
				return err
			}
		}
		p.readAt = max(p.readAt, int64(batch.NextOffset()))
	}
	if got.HighWatermark < p.readAt {
		return fmt.Errorf("offset %d of the source is not readable yet", p.readAt-1)
	}
	if p.readAt < got.HighWatermark {
		return nil
	}
	p.unread = false
	sent := p.sent
	if sent == nil || !sent.acknowledged || sent.at < p.mark.At || sent.at+int64(sent.Records) > got.LogStartOffset {
		return nil
	}
	// The source has deleted the batch already. Its response to a duplicate may concern another batch of that length.
	pending, ok := p.mark.pendingOf(int64(sent.Records), nil)
	if !ok {
		return nil
	}
	return s.confirm(p, pending, sent.at, sent.timestamp)
}

// markLost stops the partition, once its mark is stored. Later records hide the loss, so only the mark remembers it.
func (s *sender) markLost(p *outgoing) error {
	p.unread = false
	p.sent = nil
	return p.change(s.copier.readers.Load(), func(m *Mark) { m.Lost = true })
}

// verify compares a batch of the source with the pending ones. If the source has already compacted it, or has replaced its timestamps,
// only its header can be compared.
func (s *sender) verify(p *outgoing, batch kafkaproto.Batch) error {
	err := batch.CheckCRC()
	if err != nil {
		return err
	}
	records := batch.LastOffsetDelta() + 1
	restamped := batch.TimestampType() == kafkaproto.LogAppendTime // someone has reverted the topic's config, until the link replaces it
	var digest *recordDigest
	switch {
	case restamped:
	case p.sent != nil && p.sent.crc == batch.CRC() && p.sent.bytes == len(batch): // the source has stored the same bytes
		digest = new(recordDigest(p.sent.Digest))
	case batch.NumRecords() == records:
		digest = new(recordDigest)
		err = kafkaproto.Records(batch, func(r kafkaproto.Record) error {
			digest.add(r)
			return nil
		})
	}
	if err != nil {
		return err
	}
	pending, ok := p.mark.pendingOf(int64(records), digest)
	if ok && batch.BaseSequence() == p.mark.sequence() {
		if restamped {
			s.copier.Logger.Warn("the link's source has replaced the timestamps of copied records", "partition", p.String(), "records", records)
			err = p.change(s.copier.readers.Load(), func(m *Mark) { m.Restamped += int64(records) })
		}
		return errors.Join(err, s.confirm(p, pending, int64(batch.BaseOffset()), batch.MaxTimestamp()))
	}
	p.unload()
	if p.mismatched == nil || *p.mismatched != p.version { // the stored mark may explain it
		p.mismatched = new(p.version)
		return errMarkChanged
	}
	return copying.Stopped(fmt.Errorf("the source has unknown copies at its offset %d: either it has changed them, or this cluster has lost its progress: %s", batch.BaseOffset(), CopyWholeTopic))
}

func (s *sender) confirm(p *outgoing, batch pendingBatch, at int64, timestamp kafkaproto.Timestamp) error {
	p.sent = nil
	p.succeed(timestamp)
	return p.change(s.copier.readers.Load(), func(m *Mark) { m.confirm(batch, at) })
}

// passDeleted moves readAt to the source's log start offset. The source's retention may delete copies of old records at once.
func (s *sender) passDeleted(ctx context.Context, list []*outgoing) error {
	var names []topicPartition
	var ordered []*outgoing
	for _, topic := range byTopic(list) {
		for _, p := range topic {
			names = append(names, p.topicPartition)
			ordered = append(ordered, p)
		}
	}
	starts, err := s.copier.ListOffsets(ctx, names, partition.EarliestTimestamp)
	if err != nil {
		return err
	}
	ends, err := s.copier.ListOffsets(ctx, names, partition.LatestTimestamp)
	if err != nil {
		return err
	}
	for _, p := range ordered {
		switch start := starts[p.topicPartition]; {
		case ends[p.topicPartition] < p.mark.At:
			s.check(p, errLost)
		case start <= p.readAt:
			s.check(p, fmt.Errorf("offset %d of the source is not readable yet", p.readAt))
		default:
			s.check(p, s.findDeletedBatch(ctx, p, start))
			p.readAt = start
		}
	}
	return nil
}

// findDeletedBatch determines whether the source has accepted a pending batch without an acknowledgement, and deleted it.
func (s *sender) findDeletedBatch(ctx context.Context, p *outgoing, start int64) error {
	m := p.mark
	if len(m.Pending) == 0 || (p.sent != nil && p.sent.acknowledged) {
		return nil
	}
	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: p.Topic, Partitions: []int32{p.Partition}}}
	resp, err := req.RequestWith(ctx, s.broker)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the source has described other partitions")
	}
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return s.copier.SourceError(got.ErrorCode, "Read", "--topic "+p.Topic)
	}
	for _, producer := range got.ActiveProducers {
		if producer.ProducerID != p.target.Producer {
			continue
		}
		pending, ok := m.pendingOf(int64((producer.LastSequence+1-m.sequence())&math.MaxInt32), nil)
		if ok { // verifyBatches confirms it, unless it is still in the log
			p.sent = &sentBatch{pendingBatch: pending, acknowledged: true, at: p.readAt}
		}
		return nil
	}
	// The source has expired the producer too, so it accepts the batch again. That is no duplicate, because the first copy is gone.
	if _, ok := m.pendingOf(start-p.readAt, nil); !ok {
		return nil
	}
	return p.change(s.copier.readers.Load(), func(m *Mark) { m.Own = m.Own.add(p.readAt, start) })
}
