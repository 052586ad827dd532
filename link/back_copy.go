package link

// How `link back` copies each record exactly once.
//
// All requests, on any broker, write with one idempotent producer ID, and a partition's sequence numbers count its copied
// records. So the source accepts one batch at each sequence number, whichever request sends it. No transaction is needed,
// whose aborted attempts would be duplicates for read_uncommitted consumers.
//
// A sequence number does not identify an offset in this cluster, because replicas compact independently. So a round
// works as follows, for several partitions at once:
//
//  1. Read the source's new batches. If one of them is pending, verify it, and advance the partition's mark.
//  2. Build the next batch, and add its range of offsets to the pending ones.
//  3. Store the marks, on the condition that no other request has changed the link.
//  4. Produce the batches.
//
// A request that is delayed after step 3 can only write a batch that is pending, or one whose sequence number is used.
// If the source has expired the producer's state just then, it accepts the latter, and step 1 reports the duplicate.
//
// A batch ends at each group's offset, so that the mark passes through it, and records its translation.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// copyMark is the progress of a partition.
type copyMark struct {
	Next    int64  `json:"next"`              // the source has the committed records below this offset of this cluster
	At      int64  `json:"at"`                // they end at this offset of the source
	Records int64  `json:"records,omitempty"` // their number
	First   *int64 `json:"first,omitempty"`   // the source's offset of the first of them; release 0.8.0 omits it
	// Carried lists the transactions that spanned the switch, whose first parts the source has aborted.
	Carried []openTransaction `json:"carried,omitempty"`
	Pending []pendingBatch    `json:"pending,omitempty"` // the source may receive one of them next
	Offsets map[int64]int64   `json:"offsets,omitempty"` // earlier values of Next and At
}

type pendingBatch struct {
	Next    int64  `json:"next"`
	Records int32  `json:"records"`
	Digest  uint64 `json:"digest"`
}

// acknowledgement is the source's response to a batch.
type acknowledgement struct {
	pendingBatch
	at int64
}

func (m *copyMark) sequence() int32 { return int32(m.Records & math.MaxInt32) }

// first returns the source's offset of the first copied record. Without First, it assumes that no late write lies between the copies.
func (m *copyMark) first() int64 {
	if m.First != nil {
		return *m.First
	}
	return m.At - m.Records
}

// translate returns the offset for a group at the source. A consumer whose offset is out of range may skip to the end.
func (p *backPartition) translate(local int64) int64 { return max(p.position(local), p.start) }

// position returns an offset of the source, below which it has no record that is at or above an offset of this cluster.
func (p *backPartition) position(local int64) int64 {
	at := min(local, p.shared.End)
	if p.mark != nil {
		for next, there := range p.mark.Offsets {
			if next <= local {
				at = max(at, there)
			}
		}
	}
	return at
}

// advance moves the mark to an offset of this cluster.
func (p *backPartition) advance(next int64) {
	m := p.mark
	m.Next = max(m.Next, next)
	if _, isCut := slices.BinarySearch(p.cuts, m.Next); m.Records > 0 && (isCut || m.Next >= p.here.End) {
		if m.Offsets == nil {
			m.Offsets = map[int64]int64{}
		}
		m.Offsets[m.Next] = m.At
	}
}

// confirm advances the mark past a batch that the source has at an offset.
func (p *backPartition) confirm(batch pendingBatch, at int64) {
	if p.mark.Records == 0 {
		p.mark.First = &at
	}
	p.mark.At = at + int64(batch.Records)
	p.mark.Records += int64(batch.Records)
	p.mark.Pending = nil
	p.acked = nil
	p.advance(batch.Next)
}

// copyRecords is step 4 of the command. It runs rounds until backPeriod has passed.
func (b *backRun) copyRecords(ctx context.Context, p *backPlan) error {
	if err := b.initProducer(ctx); err != nil {
		return err
	}
	deadline := b.now().Add(backPeriod)
	waiting := p.unfinished()
	for _, part := range waiting {
		part.boundary = *b.switched.at(part.topic.TopicID, part.Partition)
	}
	var err error
	for round := 0; err == nil && len(waiting) > 0 && (round < 2 || b.now().Before(deadline)); round++ {
		err = b.copyRound(ctx, p, waiting[:min(len(waiting), maxConcurrentTails)])
		if err == nil {
			waiting = slices.DeleteFunc(waiting, func(part *backPartition) bool { return part.remaining() == 0 })
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	// Keep what the last round has learned, even if a throttled source has used up the request's time.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	storeErr := b.storeMarks(ctx, waiting)
	return cmp.Or(err, storeErr)
}

// copyRound performs steps 1 to 4. A partition that fails does not hold up the others.
func (b *backRun) copyRound(ctx context.Context, p *backPlan, active []*backPartition) error {
	prepareErr := forEach(active, func(part *backPartition) error { return wrapError(part.String(), b.prepareBatch(ctx, p, part)) })
	err := b.storeMarks(ctx, active)
	if err == nil {
		b.logStep("stored")
		err = b.produce(ctx, active)
	}
	if err == nil {
		b.logStep("produced")
	}
	return errors.Join(prepareErr, err)
}

func (b *backRun) storeMarks(ctx context.Context, partitions []*backPartition) error {
	for _, p := range partitions {
		if p.mark != nil {
			b.recordMark(p)
		}
	}
	return b.store(ctx)
}

// initProducer obtains the producer ID, which the first round stores.
func (b *backRun) initProducer(ctx context.Context) error {
	if b.switched.Producer != nil {
		return nil
	}
	resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, b.source)
	if err == nil {
		err = b.rejection(resp.ErrorCode, nil, "IdempotentWrite", "--cluster")
	}
	if err == nil {
		b.switched.Producer = &resp.ProducerID
	}
	return err
}

func (b *backRun) recordMark(p *backPartition) {
	id, there := p.owner.ID.String(), kafkaproto.TopicID(p.topic.TopicID).String()
	if t := b.record.Topics[id]; t == nil || t.ID != there {
		b.record.Topics[id] = &topicCopy{Name: p.Topic, ID: there, Marks: map[int32]*copyMark{}}
	}
	b.record.Topics[id].Marks[p.Partition] = p.mark
	*b.switched.at(p.topic.TopicID, p.Partition) = p.boundary
}

// prepareBatch performs steps 1 and 2 of a round.
func (b *backRun) prepareBatch(ctx context.Context, plan *backPlan, p *backPartition) error {
	p.batch = nil
	if p.mark == nil {
		carried, err := b.findCarried(ctx, p)
		if err != nil {
			return err
		}
		p.mark = &copyMark{Next: boundary{p.shared.End, carried}.first(), At: p.end, Carried: carried}
	}
	if err := b.verifyPending(ctx, p); err != nil {
		return err
	}
	if p.mark.Next < p.here.Start { // the plan has accepted that
		p.advance(p.here.Start)
	}
	records, err := b.readRecords(ctx, p)
	if err == nil && strings.Contains(b.localConfig(plan.local.image, p.Topic, "cleanup.policy"), "compact") {
		err = b.dropSuperseded(ctx, p, records)
	}
	if err != nil {
		return err
	}
	if len(records.list) == 0 {
		p.advance(records.next)
		return nil
	}
	to := kafkaproto.NewBuilder()
	to.Codec = records.codec
	to.ProducerID = kafkaproto.ProducerID(*b.switched.Producer)
	to.ProducerEpoch = 0
	to.BaseSequence = p.mark.sequence()
	var digest recordDigest
	for _, r := range records.list {
		to.Append(r)
		digest.add(r)
	}
	pending := pendingBatch{records.next, int32(len(records.list)), uint64(digest)}
	p.mark.Pending = append(slices.DeleteFunc(p.mark.Pending, func(other pendingBatch) bool { return other == pending }), pending)
	p.batch, err = to.AppendBatch(nil)
	return err
}

// findCarried returns the transactions that were open at the switch, except those that the source has committed too.
func (b *backRun) findCarried(ctx context.Context, p *backPartition) (carried []openTransaction, _ error) {
	for _, open := range p.shared.Open {
		committed := false
		for from := max(open.First, p.start); from < p.shared.End && !committed; {
			got, err := b.fetchTail(ctx, &p.sourceTail, from, true)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(got.AbortedTransactions, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
				return a.ProducerID == open.Producer && a.FirstOffset < p.shared.End
			}) {
				break
			}
			own, next := committedBatches(got, func(batch kafkaproto.Batch) bool {
				return int64(batch.ProducerID()) == open.Producer && int64(batch.BaseOffset()) < p.shared.End
			})
			if next <= from {
				return nil, fmt.Errorf("offset %d of the source is not readable yet", from)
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

// passCopies advances the boundary of late writes past a copied batch, which the source's retention may delete at once.
func (p *backPartition) passCopies(at, next int64) {
	if at == p.boundary.End {
		p.boundary = p.boundary.advance(next)
	}
}

// verifyPending is step 1 of a round.
func (b *backRun) verifyPending(ctx context.Context, p *backPartition) error {
	if a := p.acked; a != nil && a.at >= p.mark.At && a.at+int64(a.Records) <= p.start { // the source has deleted it already
		p.confirm(a.pendingBatch, a.at)
	}
	for from := max(p.mark.At, p.start); len(p.mark.Pending) > 0; {
		got, err := b.fetchTail(ctx, &p.sourceTail, from, false)
		if err != nil || from >= got.HighWatermark {
			return err
		}
		next := from
		for batch, rest, err := kafkaproto.NextBatch(got.RecordBatches); err == nil; batch, rest, err = kafkaproto.NextBatch(rest) {
			next = int64(batch.NextOffset())
			if int64(batch.ProducerID()) != *b.switched.Producer {
				continue
			}
			p.passCopies(int64(batch.BaseOffset()), next)
			return p.verify(batch)
		}
		if next <= from {
			return fmt.Errorf("offset %d of the source is not readable yet", from)
		}
		from = next
	}
	return nil
}

// verify compares a batch of the source with the pending ones. If the source has already compacted it, only its header
// can be compared.
func (p *backPartition) verify(batch kafkaproto.Batch) error {
	var digest recordDigest
	err := batch.CheckCRC()
	if err == nil {
		err = kafkaproto.Records(batch, func(r kafkaproto.Record) error {
			digest.add(r)
			return nil
		})
	}
	if err != nil {
		return err
	}
	matches := slices.DeleteFunc(slices.Clone(p.mark.Pending), func(pending pendingBatch) bool {
		return pending.Records != batch.LastOffsetDelta()+1 || batch.NumRecords() == pending.Records && pending.Digest != uint64(digest)
	})
	if batch.BaseSequence() != p.mark.sequence() || len(matches) == 0 {
		return stoppedError{fmt.Errorf("the source has changed or repeated the copied records at its offset %d: %s", batch.BaseOffset(), copyWholeTopic)}
	}
	p.confirm(slices.MinFunc(matches, func(a, b pendingBatch) int { return cmp.Compare(a.Next, b.Next) }), int64(batch.BaseOffset()))
	return nil
}

// maxProduceBytes limits a request to the source, unless it has a single batch.
const maxProduceBytes = 8 << 20

// produce is step 4 of a round. It sends requests to all of the source's leaders at once.
func (b *backRun) produce(ctx context.Context, partitions []*backPartition) error {
	byLeader := map[int32][]*backPartition{}
	for _, p := range partitions {
		if p.batch != nil {
			byLeader[p.leader] = append(byLeader[p.leader], p)
		}
	}
	return forEach(slices.Collect(maps.Values(byLeader)), func(list []*backPartition) (errs error) {
		for len(list) > 0 {
			n := 1
			for size := len(list[0].batch); n < len(list) && size+len(list[n].batch) <= maxProduceBytes; n++ {
				size += len(list[n].batch)
			}
			errs = errors.Join(errs, b.produceTo(ctx, list[0].leader, list[:n]))
			list = list[n:]
		}
		return errs
	})
}

func (b *backRun) produceTo(ctx context.Context, leader int32, list []*backPartition) (errs error) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(nodeTimeout.Milliseconds())
	for i, p := range list {
		if i == 0 || list[i-1].owner != p.owner {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: p.Topic, TopicID: p.topic.TopicID})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: p.batch})
		p.batch = nil
	}
	resp, err := req.RequestWith(ctx, b.client.Broker(int(leader)))
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, got := range t.Partitions {
			i := slices.IndexFunc(list, func(p *backPartition) bool {
				return p.Partition == got.Partition && (p.Topic == t.Topic || p.topic.TopicID == t.TopicID)
			})
			if i >= 0 {
				errs = errors.Join(errs, wrapError(list[i].String(), b.produced(list[i], &got)))
			}
		}
	}
	return errs
}

func (b *backRun) produced(p *backPartition, got *kmsg.ProduceResponseTopicPartition) error {
	switch code := kafkaproto.ErrorForCode(got.ErrorCode); code {
	case nil:
		p.acked = &acknowledgement{p.mark.Pending[len(p.mark.Pending)-1], got.BaseOffset}
		p.passCopies(got.BaseOffset, got.BaseOffset+int64(p.acked.Records))
		return nil
	case kafkaproto.ErrOutOfOrderSequenceNumber, kafkaproto.ErrDuplicateSequenceNumber: // another request was faster
		return fmt.Errorf("the source returned %w", code)
	case kafkaproto.ErrMessageTooLarge, kafkaproto.ErrRecordListTooLarge:
		return stoppedError{fmt.Errorf("the record at offset %d is too large for the source: raise the topic's max.message.bytes and segment.bytes there", p.mark.Next)}
	}
	return b.rejection(got.ErrorCode, got.ErrorMessage, "Write", "--topic "+p.Topic)
}

// recordDigest is a checksum of the timestamps, keys, values and headers of records, in their order.
type recordDigest uint64

var digestTable = crc64.MakeTable(crc64.ECMA)

func (d *recordDigest) add(r kafkaproto.Record) {
	d.addNumber(int64(r.Timestamp))
	d.addBytes(r.Key)
	d.addBytes(r.Value)
	d.addNumber(int64(len(r.Headers)))
	for _, h := range r.Headers {
		d.addBytes([]byte(h.Key))
		d.addBytes(h.Value)
	}
}

func (d *recordDigest) addNumber(n int64) {
	var text [8]byte
	binary.BigEndian.PutUint64(text[:], uint64(n))
	*d = recordDigest(crc64.Update(uint64(*d), digestTable, text[:]))
}

func (d *recordDigest) addBytes(b []byte) {
	if b == nil {
		d.addNumber(-1)
		return
	}
	d.addNumber(int64(len(b)))
	*d = recordDigest(crc64.Update(uint64(*d), digestTable, b))
}
