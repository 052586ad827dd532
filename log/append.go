package log

import (
	"fmt"
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/flow"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

// mergeBytes is the payload size up to which consecutive appends to a log are merged into one frame. A larger
// append is split into several frames at batch boundaries.
const mergeBytes = 256 << 10

// Append appends whole batches. It validates them against the producer state, assigns offsets (unless they come from a
// leader), stamps the bytes in place and pushes them to the write queue; wal_writer.go describes the following steps.
// That advances Ends.Next, but none of the Positions yet. Offsets are assigned in call order. Append may block on
// back-pressure (see flow), but holds no lock meanwhile. When it returns an error or a duplicate, the caller owns the
// bytes again, which may be stamped, and Done is not called.
//
// Errors: OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE, TRANSACTION_COORDINATOR_FENCED;
// KAFKA_STORAGE_ERROR with ErrFull, ErrFailed or ErrClosed; ErrOffsetOrder for a follower; CORRUPT_MESSAGE for bytes
// that are not batches; ErrThrottled.
func (l *Log) Append(a Append) (Appended, error) {
	e := l.e
	usesReserve := a.usesReserve(l)
	var delay time.Duration
	switch {
	case usesReserve || a.NoWait:
	case a.Postponable:
		var charged bool
		if delay, charged = e.disk.throttle.take(e.env.Clock, len(a.Data)); !charged && len(a.Data) > maxQuietBytes {
			return Appended{Delay: delay}, ErrThrottled
		}
	default:
		e.disk.throttle.wait(e.env.Clock, e.rewrite.stop, len(a.Data))
	}
	err := e.flow.Admit(flow.Request{
		Bytes: int64(len(a.Data)), Backlog: int64(a.Backlog), Priority: a.hasPriority(), NoWait: a.NoWait, UsesReserve: usesReserve,
	})
	if err != nil {
		if a.Origin == OriginClient && !a.Follower {
			l.Refused(a.Data)
		}
		return Appended{}, err
	}
	if a.LogAppendTime && !a.Follower {
		stampTime(a.Data, a.Now)
	}
	l.mu.Lock()
	r, err := l.append(&a)
	l.mu.Unlock()
	if err != nil || r.Duplicate {
		e.flow.Release(int64(len(a.Data)))
		return r, err
	}
	r.Delay = delay
	e.counts.appends.Add(1)
	e.counts.appendedBytes.Add(int64(len(a.Data)))
	return r, nil
}

// hasPriority reports whether the append is admitted before those of producers.
func (a *Append) hasPriority() bool { return a.Priority || a.Origin == OriginCoordinator }

// maxRejectedProducers limits the number of producers for which a log remembers the first rejected batch.
const maxRejectedProducers = 1000

// Refused records that a client's batches were rejected with a retriable error, such as a full disk, too few in-sync
// replicas or a leadership that is not confirmed.
//
// This preserves the order of a producer that the log does not know, which may start with any sequence number. Suppose
// that its batch with sequences 0-4 is rejected, and that the cause is gone when its pipelined batch 5-9 arrives. The
// log would accept 5-9, and then reject the retry of 0-4 as out of order. So it rejects later batches until the first
// one is retried, as it would for a known producer.
func (l *Log) Refused(records []byte) {
	b, _, err := kafkaproto.NextBatch(records)
	if err != nil || b.Magic() != 2 || b.ProducerID() < 0 || b.IsControl() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead || l.load() != nil {
		return
	}
	if p := l.state.Producers().Assigned(b.ProducerID()); p != nil && p.Known() {
		return
	}
	i := producer.BatchOf(b, 0, 0)
	rejected := l.rare().firstRejected
	if r, ok := rejected[i.Producer]; ok && (r.Epoch > i.Epoch || r.Epoch == i.Epoch && r.FirstSeq <= i.FirstSeq) {
		return
	}
	if rejected == nil || len(rejected) >= maxRejectedProducers {
		rejected = map[kafkaproto.ProducerID]producer.Batch{}
		l.mutableRare().firstRejected = rejected
	}
	rejected[i.Producer] = i
}

// checkRejected returns an error if a batch of an unknown producer must wait for the retry of an earlier one. See
// Log.Refused.
func (l *Log) checkRejected(b *producer.Batch) error {
	r, ok := l.rare().firstRejected[b.Producer]
	if !ok || r.Epoch != b.Epoch || b.FirstSeq <= r.FirstSeq {
		return nil
	}
	return kafkaproto.ErrOutOfOrderSequenceNumber.With("producer %d, epoch %d: sequence %d comes before %d, which was rejected and has not been retried",
		b.Producer, b.Epoch, b.FirstSeq, r.FirstSeq)
}

// append is the part of Append that follows admission. The lock is held.
func (l *Log) append(a *Append) (Appended, error) {
	if err := l.usable(); err != nil {
		return Appended{}, err
	}
	if l.rare().quarantined != 0 {
		return Appended{}, asStorageError(fmt.Errorf("log %s is quarantined", l.id))
	}
	if err := l.load(); err != nil {
		return Appended{}, err
	}
	if dup, r, err := l.checkProducers(a); err != nil || dup {
		return r, err
	}
	return l.enqueue(a)
}

// checkProducers validates all batches without changing any state, like Kafka's analyzeAndValidateProducerState. If one
// batch is a duplicate, the whole request counts as that duplicate, as in Kafka; clients send one batch per partition.
func (l *Log) checkProducers(a *Append) (dup bool, r Appended, err error) {
	var changed map[kafkaproto.ProducerID]*producer.Entry
	next := l.next
	multiBatch := false
	for rest := a.Data; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return false, r, err
		}
		rest = tail
		if a.Follower {
			if next, err = l.checkOrder(b, next); err != nil {
				return false, r, err
			}
		}
		if b.ProducerID() < 0 {
			continue
		}
		multiBatch = multiBatch || len(tail) > 0
		if dup, r, err := l.checkProducer(b, a, &changed, multiBatch); err != nil || dup {
			return dup, r, err
		}
	}
	return false, r, nil
}

// checkOrder checks that a follower's batch starts at or above next, and returns the offset after it. An empty log also
// accepts the batch that contains its start offset; see rewindEmpty.
func (l *Log) checkOrder(b kafkaproto.Batch, next offset) (offset, error) {
	containsStart := next == l.rare().logStart(l.start) && b.BaseOffset() >= 0 && b.LastOffset() >= next
	if b.BaseOffset() < next && !containsStart || b.LastOffsetDelta() < 0 {
		return next, fmt.Errorf("%w: batch %d-%d of log %s, whose next offset is %d",
			ErrOffsetOrder, b.BaseOffset(), b.LastOffset(), l.id, next)
	}
	return b.NextOffset(), nil
}

// checkProducer validates one batch against its producer's assigned state, and reports whether it is a duplicate.
// changed holds the tentative state of the producers that have earlier batches in the same append. It is maintained
// only if there are several batches, so that the usual append does not allocate it.
func (l *Log) checkProducer(b kafkaproto.Batch, a *Append, changed *map[kafkaproto.ProducerID]*producer.Entry, multiBatch bool) (bool, Appended, error) {
	if a.Origin == OriginReplication || a.Follower {
		return false, Appended{}, nil
	}
	i := producer.BatchOf(b, 0, offset(b.LastOffsetDelta()))
	i.Version = a.TransactionVersion
	state := (*changed)[i.Producer]
	if state == nil {
		state = l.state.Producers().Assigned(i.Producer)
	}
	if state == nil {
		unknown := producer.NewEntry()
		state = &unknown
	}
	if a.Origin == OriginClient && !i.Control {
		if m, ok := state.Duplicate(&i); ok {
			return true, l.duplicateResult(m), nil
		}
	}
	if a.Origin == OriginClient && !state.Known() {
		if err := l.checkRejected(&i); err != nil {
			return false, Appended{}, err
		}
	}
	if err := state.Check(&i, a.Origin == OriginClient); err != nil || !multiBatch {
		return false, Appended{}, err
	}
	after := *state
	after.Update(&i)
	if *changed == nil {
		*changed = map[kafkaproto.ProducerID]*producer.Entry{}
	}
	(*changed)[i.Producer] = &after
	return false, Appended{}, nil
}

// duplicateResult returns the offsets at which a batch was first appended. As in Kafka, LogAppendTime is the batch's
// largest timestamp, even if the topic uses CreateTime.
func (l *Log) duplicateResult(m producer.BatchMeta) Appended {
	return Appended{First: m.First(), Last: m.Last, LogStart: l.rare().logStart(l.start), LogAppendTime: kafkaproto.Timestamp(m.Time), Duplicate: true}
}

// enqueue stamps the batches, queues them, and updates the log's next offset and assigned producer state. If the queue
// rejects them, the state does not change, but the bytes remain stamped.
func (l *Log) enqueue(a *Append) (Appended, error) {
	r := Appended{First: l.next, LogStart: l.rare().logStart(l.start), LogAppendTime: kafkaproto.NoTimestamp}
	if a.LogAppendTime && !a.Follower {
		r.LogAppendTime = a.Now
	}
	var one [1]item
	items, next := l.stamp(a, one[:0])
	if len(items) == 0 {
		return Appended{}, kafkaproto.ErrCorruptMessage.With("no record batch")
	}
	r.First, r.Last = items[0].first, next-1
	items[len(items)-1].done = a.Done
	for i := range items {
		items[i].unawaited = a.Unawaited
		items[i].writeThrough = l.policy != FlushAlways
	}
	if err := l.e.queue.pushAll(items, a.Inline); err != nil {
		return Appended{}, err
	}
	l.next = next
	l.assignProducerState(a.Data, a.Follower)
	return r, nil
}

// stampTime sets the log append time of all batches. That recomputes their CRCs, so it precedes the log's lock, which the
// writer needs.
func stampTime(data []byte, now kafkaproto.Timestamp) {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return // checkProducers reports it
		}
		b.StampLogAppendTime(now)
		data = rest
	}
}

// stamp sets offsets and leader epochs in the data, and splits it into items of at most mergeBytes, or of one larger
// batch. It returns the next offset.
func (l *Log) stamp(a *Append, items []item) ([]item, offset) {
	next, from, pos := l.next, 0, 0
	var it *item
	for pos < len(a.Data) {
		b, _, err := kafkaproto.NextBatch(a.Data[pos:])
		if err != nil {
			break // unreachable: checkProducers has parsed the same bytes
		}
		base := next
		if a.Follower {
			base = b.BaseOffset()
		} else {
			b.SetBaseOffset(next)
			b.SetPartitionLeaderEpoch(a.Epoch)
		}
		if it == nil || len(it.data)+len(b) > mergeBytes {
			items = append(items, item{log: l, first: base, gap: uint32(min(max(base-next, 0), math.MaxUint32)), maxTime: -1})
			it = &items[len(items)-1]
			from = pos
		}
		pos += len(b)
		it.data = a.Data[from:pos:pos]
		it.epoch, it.last = b.PartitionLeaderEpoch(), b.LastOffset()
		it.maxTime = max(it.maxTime, int64(b.MaxTimestamp()))
		it.batches++
		next = b.NextOffset()
		if b.IsPacked() {
			l.notePacked(next)
		}
	}
	for i := range items {
		if items[i].maxTime < 0 {
			items[i].maxTime = stored.WrittenAt(l.e.env.Clock.Now().UnixMilli())
		}
	}
	return items, next
}

// assignProducerState adds queued batches to the producers' assigned state, against which later appends are validated.
func (l *Log) assignProducerState(data []byte, follower bool) {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return
		}
		data = rest
		if b.ProducerID() < 0 {
			continue
		}
		delete(l.rare().firstRejected, b.ProducerID())
		i := producer.BatchOf(b, b.BaseOffset(), b.LastOffset())
		l.state.MutableProducers().Assign(&i, follower)
	}
}
