package delivery

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

// partitionQueue holds a partition's records until they have results. Producer.mu guards it.
//
// A batch is uncertain once a request may have appended it. It is then only ever sent again with the same sequence numbers, which the
// broker recognizes, or its records fail as possibly stored. If the first batch is certainly not stored, the gap in the sequence keeps
// the later ones out too, so all records can go back to the queue and begin a new sequence.
//
// Several batches are in flight only after a success. A broker that does not know the producer accepts any sequence number, so a second
// batch could overtake a first one that has failed.
type partitionQueue struct {
	writer *topicWriter
	number int32
	leader int32
	active bool // listed in writer.active

	waiting      []*entry // not in a batch yet
	waitingBytes int
	batches      []*batch // in the order of their sequence numbers
	inFlight     int

	producer  producerID
	sequence  int32 // of the next batch
	pipelined bool  // the last response was a success
	failures  int   // since then
	retryAt   time.Time
	lastErr   *ProduceError

	throttledUntil time.Time // see timeoutStart
}

// maxInFlight is how many batches of a producer a broker remembers.
const maxInFlight = 5

type batch struct {
	entries  []*entry
	producer producerID
	sequence int32
	data     []byte // encoded by its first request

	inFlight  bool
	stored    bool
	uncertain bool
	// splitUncertain is shared by the parts of an uncertain batch. A stored part proves that the whole was not stored.
	splitUncertain *bool
	err            *ProduceError  // of its last request
	recordErrors   map[int]string // the broker's messages for the records that it has rejected, by index
}

func (b *batch) mayBeStored() bool {
	return b.inFlight || b.uncertain || b.splitUncertain != nil && *b.splitUncertain
}

func (b *batch) fail(cause *ProduceError) {
	for _, e := range b.entries {
		e.fail(cause, b.mayBeStored())
	}
}

func (q *partitionQueue) empty() bool { return len(q.waiting)+len(q.batches) == 0 }

func (q *partitionQueue) add(e *entry) {
	e.record.Partition = q.number
	q.waiting = append(q.waiting, e)
	q.waitingBytes += e.size
}

// removeWaiting takes the first n records from the queue.
func (q *partitionQueue) removeWaiting(n int) []*entry {
	removed := slices.Clone(q.waiting[:n])
	clear(q.waiting[:n])
	q.waiting = q.waiting[n:]
	for _, e := range removed {
		q.waitingBytes -= e.size
	}
	return removed
}

// nextBatch returns a batch to send now. Otherwise it returns when to check again, or the zero time if only an event can change that.
func (q *partitionQueue) nextBatch(now time.Time) (_ *batch, due time.Time) {
	p := q.writer.producer
	if q.leader < 0 || q.inFlight > 0 && !q.pipelined {
		return nil, due
	}
	if now.Before(q.retryAt) {
		return nil, q.retryAt
	}
	if i := slices.IndexFunc(q.batches, func(b *batch) bool { return !b.inFlight && !b.stored }); i >= 0 {
		if i >= maxInFlight {
			return nil, due
		}
		return q.batches[i], due
	}
	if len(q.waiting) == 0 || len(q.batches) >= maxInFlight {
		return nil, due
	}
	if due = q.waiting[0].added.Add(p.settings.linger); now.Before(due) && p.urgent == 0 && q.waitingBytes < q.writer.batchBytes {
		return nil, due
	}
	if p.settings.idempotent && q.producer == noProducerID {
		if q.producer = p.id; q.producer == noProducerID {
			q.writer.stale = true // loading the metadata also requests an id
			return nil, now.Add(retryBackoff)
		}
	}
	n, size := 0, batchHeaderBytes
	for ; n < len(q.waiting); n++ {
		if size += recordBytes(q.waiting[n], n, q.waiting[0].timestamp); size > q.writer.batchBytes && n > 0 {
			break
		}
	}
	b := &batch{entries: q.removeWaiting(n), producer: q.producer, sequence: -1}
	if p.settings.idempotent {
		b.sequence = q.sequence
		q.sequence = addSequence(q.sequence, n)
	}
	q.batches = append(q.batches, b)
	return b, time.Time{}
}

func addSequence(sequence int32, n int) int32 { return (sequence + int32(n)) & math.MaxInt32 }

// outcome is the result of one request for a batch.
type outcome struct {
	err          *ProduceError
	sent         bool // false if the request was certainly not written
	offset       int64
	appendTime   int64 // negative unless the topic has LogAppendTime
	recordErrors map[int]string
}

// precedesAppend reports whether a broker returns an error only without having appended the batch. NOT_LEADER_OR_FOLLOWER is not among
// those: a leader also returns it when it is deposed while it waits for its followers.
func precedesAppend(code *kerr.Error) bool {
	return isPermanent(code) || code == kerr.NotEnoughReplicas || code == kerr.UnknownTopicID || code == kerr.CorruptMessage
}

func (q *partitionQueue) complete(b *batch, result outcome) {
	b.inFlight = false
	q.inFlight--
	b.err = result.err
	b.recordErrors = result.recordErrors
	maps.DeleteFunc(b.recordErrors, func(i int, _ string) bool { return i < 0 || i >= len(b.entries) })
	if result.err == nil {
		b.acknowledge(result)
	} else {
		b.uncertain = b.uncertain || result.sent && !precedesAppend(result.err.Code)
	}
	for len(q.batches) > 0 && q.batches[0].stored {
		q.batches = slices.Delete(q.batches, 0, 1)
		q.failures = 0
		q.lastErr = nil
	}
	failed := slices.ContainsFunc(q.batches, func(b *batch) bool { return b.err != nil })
	q.pipelined = !failed && q.writer.producer.settings.idempotent
	if failed && q.inFlight == 0 {
		q.recover()
	}
}

func (b *batch) acknowledge(result outcome) {
	b.stored = true
	if b.splitUncertain != nil {
		*b.splitUncertain = false
	}
	for i, e := range b.entries {
		if e.reported {
			continue
		}
		if e.record.Offset = -1; result.offset >= 0 {
			e.record.Offset = result.offset + int64(i)
		}
		if result.appendTime >= 0 {
			e.record.Timestamp = time.UnixMilli(result.appendTime)
		}
		e.report(nil)
	}
}

// errOutcomeUnknown fails the uncertain batches of a sequence that cannot continue.
var errOutcomeUnknown = &ProduceError{Code: kerr.RequestTimedOut, Message: "an earlier request for the record had no clear result, and cannot be repeated"}

// recover acts on the error of the first batch. Those of later batches usually only follow from it.
func (q *partitionQueue) recover() {
	first := q.batches[0]
	err := first.err
	for _, b := range q.batches {
		b.err = nil
	}
	if err == nil {
		return
	}
	settings := &q.writer.producer.settings
	switch err.Code {
	case kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.CorruptMessage:
		q.isolate(first, err)
		return
	case kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping:
		q.restart(errOutcomeUnknown)
	default:
		if isPermanent(err.Code) || int64(q.failures) >= settings.retries {
			first.fail(err)
			q.restart(errOutcomeUnknown)
			if q.failures = 0; !isPermanent(err.Code) {
				q.leader = -1 // the next record waits for current metadata
			}
			return
		}
		q.lastErr = err
		q.writer.stale = true
	}
	q.failures++
	q.retryAt = time.Now().Add(min(settings.backoff(q.failures), backoff.Delay(retryBackoff, 8*retryBackoff, q.failures-1)))
}

// isolate finds the records for which a broker has rejected a batch, so that the others can be stored.
func (q *partitionQueue) isolate(b *batch, err *ProduceError) {
	switch {
	case len(b.entries) == 1:
		b.fail(&ProduceError{Code: err.Code, Message: cmp.Or(b.recordErrors[0], err.Message)})
		q.restart(errOutcomeUnknown)
	case len(b.recordErrors) > 0 && !b.mayBeStored():
		for i, message := range b.recordErrors {
			b.entries[i].fail(&ProduceError{Code: err.Code, Message: cmp.Or(message, err.Message)}, false)
		}
		q.restart(errOutcomeUnknown)
	default:
		if err.Code == kerr.MessageTooLarge || err.Code == kerr.RecordListTooLarge {
			q.writer.batchBytes = min(q.writer.batchBytes, batchBytes(b.entries)/2)
			q.writer.loweredAt = time.Now()
		}
		q.split(b)
	}
}

// split replaces the first batch with its halves. They keep its sequence numbers, so the broker rejects them if it has the whole.
func (q *partitionQueue) split(b *batch) {
	if b.uncertain {
		b.splitUncertain = new(true)
	}
	n := len(b.entries) / 2
	front := &batch{entries: b.entries[:n], producer: b.producer, sequence: b.sequence, splitUncertain: b.splitUncertain}
	back := &batch{entries: b.entries[n:], producer: b.producer, sequence: b.sequence, splitUncertain: b.splitUncertain}
	if b.sequence >= 0 {
		back.sequence = addSequence(b.sequence, n)
	}
	q.batches = slices.Replace(q.batches, 0, 1, front, back)
}

// restart ends the sequence while no batch is in flight. Records that may be stored fail with cause, and the others return to the queue.
func (q *partitionQueue) restart(cause *ProduceError) {
	var requeued []*entry
	reachable := true // all earlier batches may be stored
	for _, b := range q.batches {
		if reachable = b.stored || reachable && b.mayBeStored(); reachable {
			b.fail(cause)
		}
		for _, e := range b.entries {
			if !e.reported {
				requeued = append(requeued, e)
				q.waitingBytes += e.size
			}
		}
	}
	q.waiting = slices.Insert(q.waiting, 0, requeued...)
	q.batches = nil
	q.writer.producer.retire(q.producer)
	q.producer = noProducerID
	q.sequence = 0
	q.pipelined = false
}

// oldest returns when the oldest record without a result was added, or the zero time.
func (q *partitionQueue) oldest() time.Time {
	for _, b := range q.batches {
		if last := b.entries[len(b.entries)-1]; !last.reported {
			return b.entries[slices.IndexFunc(b.entries, func(e *entry) bool { return !e.reported })].added
		}
	}
	if len(q.waiting) > 0 {
		return q.waiting[0].added
	}
	return time.Time{}
}

// failUntil fails the records that were added no later than cutoff. An uncertain batch is still retried for its newer records.
func (q *partitionQueue) failUntil(cutoff time.Time, cause *ProduceError) {
	if q.inFlight == 0 && len(q.batches) > 0 && !q.batches[0].mayBeStored() {
		q.restart(cause)
	}
	for _, b := range q.batches {
		for _, e := range b.entries {
			if !e.added.After(cutoff) {
				e.fail(cause, true) // it stays in the batch
			}
		}
	}
	n := 0
	for ; n < len(q.waiting) && !q.waiting[n].added.After(cutoff); n++ {
		q.waiting[n].fail(cause, false)
	}
	q.removeWaiting(n)
}

// dropAbandoned ends a sequence whose records have all failed, so that newer records do not wait for it.
func (q *partitionQueue) dropAbandoned() {
	pending := func(b *batch) bool { return !b.entries[len(b.entries)-1].reported }
	if q.inFlight == 0 && len(q.batches) > 0 && !slices.ContainsFunc(q.batches, pending) {
		q.restart(errOutcomeUnknown)
	}
}
