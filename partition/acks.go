package partition

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// pendingAppend is an append in progress. While it waits for its acks, it corresponds to Kafka's DelayedProduce for one
// partition.
//
// Two events must occur, in either order: the log releases the record bytes (onWritten), and the caller gets its result
// (complete). Each drops one reference, and the struct returns to the pool after both.
type pendingAppend struct {
	p          *Partition
	write                        // as admit sees it
	nextOffset kafkaproto.Offset // the offset after the append's last record
	deadline   time.Duration     // on the clock of Manager.elapsed
	records    []byte            // the batches, or their references, while they are valid; see recordRejection
	release    func()
	packed     []byte // the pooled buffer of records, if they are packed
	savedBytes int    // by packing
	done       func(AppendResult)
	result     AppendResult
	times      *AppendTimes // nil unless the append is traced
	timer      appendTimer  // see sync_wait.go
	logDone    func(error)  // the method value onWritten, allocated once per pooled struct

	inlineLog     *log.Log      // the log that this append's goroutine must write inline, or nil
	deferToSync   bool          // the write may wait for the next sync, because no reader can see the records earlier
	publisher     log.Publisher // AppendRequest.Here
	client        bool          // sent by a producer, so it counts as a Produce request
	uploaded      bool          // the append continues after an upload, when Append has returned
	duplicate     bool          // the log already has these records, so it keeps no bytes and does not call logDone
	sampled       bool          // the topic had sampled validation when the batches were checked
	writeFailures uint32        // Partition.writeFailures when the log received the append

	refs atomic.Int32 // how many of the two events are outstanding

	// p.mu guards the remaining fields.
	counted    bool // in Partition.appending
	prev, succ *pendingAppend
	writeErr   error // set if the log could not write the records
}

var pendingAppendPool sync.Pool

func newPendingAppend(p *Partition, r *AppendRequest) *pendingAppend {
	pd, ok := pendingAppendPool.Get().(*pendingAppend)
	if !ok {
		pd = new(pendingAppend)
		pd.logDone = pd.onWritten
	}
	pd.p, pd.write, pd.release, pd.done, pd.publisher = p, r.write(), r.Release, r.Done, r.Here
	pd.deadline = p.manager.elapsed() + max(r.Timeout, 0)
	pd.result, pd.times = emptyResult, r.Times
	pd.records = r.Records
	pd.refs.Store(2)
	if pd.client = r.Client; pd.client {
		count := p.topic.Load().traffic.produces.Add(1)
		if count%timedAppendInterval == 0 && r.Acks != replication.AcksNone {
			pd.timer.began = p.manager.elapsed()
		}
	}
	return pd
}

// unref drops one of the two references. The second call returns the struct to the pool.
func (pd *pendingAppend) unref() {
	if pd.refs.Add(-1) > 0 {
		return
	}
	*pd = pendingAppend{logDone: pd.logDone}
	pendingAppendPool.Put(pd)
}

// releaseRecords returns the record bytes to the caller, at most once.
func (pd *pendingAppend) releaseRecords() {
	if pd.release != nil {
		pd.release()
		pd.release = nil
	}
	if pd.packed != nil {
		bufferpool.Put(pd.packed)
		pd.packed = nil
	}
}

// onWritten is the log's callback for the append. The log no longer needs the bytes: it has written them, or err is the
// reason that it never will.
func (pd *pendingAppend) onWritten(err error) {
	pd.releaseRecords()
	if err != nil {
		pd.p.failUnwritten(pd, storageError(err))
	} else if pd.times != nil {
		pd.times.Written.Store(pd.p.manager.now().UnixNano())
	}
	pd.unref()
}

// failUnwritten fails an append that the log accepted but could not write, for example because the disk is full.
//
// The log assigns the same offsets to later records, so waiting duplicates of unwritten batches must fail too. The log
// never calls back for a duplicate. For example, producer A's batch gets offset 10, and A's retry waits for offset 10
// as a duplicate. The write fails, and producer B's batch gets offset 10. Once that is committed, A's retry would be
// acknowledged for B's record.
//
// The log accepts no new appends until it has reported all failed ones. A duplicate that is not queued yet detects the
// failure through writeFailures (canComplete).
func (p *Partition) failUnwritten(pd *pendingAppend, err error) {
	written := p.log().Ends().Written
	var failed completionList
	p.mu.Lock()
	p.writeFailures++
	pd.writeErr = err
	for i := range p.acks {
		for w := p.acks[i].last; w != nil && w.nextOffset > written; {
			prev := w.prev
			if w == pd || w.duplicate {
				p.acks[i].remove(w)
				w.result.Err = err
				failed.add(w)
			}
			w = prev
		}
	}
	p.mu.Unlock()
	failed.completeAll()
}

// recordRejection keeps a producer's later batches from overtaking its retry of this one (log.Log.Refused). reject calls it. A caller that
// orders batches under a lock must also do so itself, before it releases that lock. The header of a corrupt batch cannot be trusted.
func (pd *pendingAppend) recordRejection(err error) {
	code, ok := errors.AsType[*kafkaproto.Error](err)
	if ok && code.Retriable && pd.client && !errors.Is(err, kafkaproto.ErrCorruptMessage) {
		pd.p.log().Refused(pd.records)
	}
	pd.records = nil
}

// reject is the only exit for an append that the log has not accepted. It completes it with an error, and drops the log's reference.
func (pd *pendingAppend) reject(err error) {
	pd.recordRejection(err)
	pd.releaseRecords()
	pd.result = emptyResult
	pd.result.Err, pd.result.RecordErrors = err, recordErrors(err)
	if errorIncludesLogStart(err) {
		pd.result.LogStart = pd.p.log().Ends().Start
	}
	pd.refs.Add(-1)
	p := pd.p
	p.mu.Lock()
	p.endAppend(pd)
	pd.result.LeaderID, pd.result.LeaderEpoch = p.metadataLeader.id, p.metadataLeader.epoch
	held := p.hold(pd)
	p.mu.Unlock()
	if !held {
		pd.complete()
	}
}

// endAppend is called once for every append, when it is rejected or about to be queued. Until then, it may be in the log but not in an
// ackQueue, so that a change of leader would fail it however far it was replicated. p.mu is held.
func (p *Partition) endAppend(pd *pendingAppend) {
	if pd.counted {
		p.appending--
	}
}

// errorIncludesLogStart reports whether Kafka's produce response includes the log start offset with this error. It does
// for validation errors and producer state errors, so that the producer can detect that its earlier records have been
// deleted.
func errorIncludesLogStart(err error) bool {
	switch kafkaproto.Code(err) {
	case kafkaproto.ErrInvalidRecord.Num, kafkaproto.ErrInvalidTimestamp.Num,
		kafkaproto.ErrOutOfOrderSequenceNumber.Num, kafkaproto.ErrInvalidProducerEpoch.Num:
		return true
	}
	return false
}

// complete passes the result to the caller's callback. With acks=0, it does so only for an error. The caller holds no
// lock.
func (pd *pendingAppend) complete() {
	if pd.client && pd.result.Err != nil {
		pd.p.topic.Load().traffic.failedProduces.Add(1)
	}
	if pd.timer.began != 0 && pd.result.Err == nil {
		now := pd.p.manager.elapsed()
		pd.p.manager.syncWait.add(now, SyncWait{Appends: 1, Total: now - pd.timer.began, Syncs: pd.timer.syncs})
	}
	if pd.done != nil && (pd.acks != replication.AcksNone || pd.result.Err != nil) {
		pd.done(pd.result)
	}
	pd.unref()
}

// completeOrEnqueue completes the append now if its acks are satisfied. Otherwise it queues the append until they are
// (takeCompleted), or until its timeout (expire). It corresponds to tryCompleteElseWatch of Kafka's purgatory.
func (p *Partition) completeOrEnqueue(pd *pendingAppend) {
	p.mu.Lock()
	p.endAppend(pd)
	if !p.canComplete(pd) {
		q := &p.acks[ackQueueIndex(pd.acks)]
		q.insert(pd)
		if pd.timer.began != 0 {
			q.startSyncTimer(pd)
		}
		p.watchDeadline(pd.deadline)
		p.mu.Unlock()
		return
	}
	pd.stopSyncTimer()
	p.mu.Unlock()
	pd.complete()
}

// canComplete reports whether the append's result is known and, if so, sets its error. It corresponds to Kafka's
// DelayedProduce.tryComplete. p.mu is held. The order of the cases matters:
//
//  1. The log could not write the records. Their offsets are reused, so reaching them proves nothing.
//  2. The append is a duplicate, and a write has failed since the log received it. The original may be among the lost
//     records (failUnwritten).
//  3. acks=0 waits for nothing.
//  4. This node no longer leads, or its log directory has failed. p.leader is stale, and a new leader may truncate the
//     records. The result names the current leader.
//  5. The records have reached the offset that the acks require (replication.Leader.Target), and neither a handover nor a missing claim withholds the ack.
//  6. The leader has lost its authority (authority.go), so the append would probably wait for its timeout. This comes
//     after case 5, because records that have reached their target are acknowledged even without a lease.
//
// An error does not imply that the records are lost. In cases 4 and 6 they may still be committed, as in Kafka.
func (p *Partition) canComplete(pd *pendingAppend) bool {
	switch {
	case pd.writeErr != nil:
		pd.result.Err = pd.writeErr
	case pd.duplicate && pd.writeFailures != p.writeFailures:
		pd.result.Err = kafkaproto.ErrKafkaStorageError.With("the original of this retried batch may not have been written")
	case pd.acks == replication.AcksNone:
	case p.unavailable != nil:
		pd.result.Err, pd.result.LeaderID, pd.result.LeaderEpoch = p.unavailable, p.metadataLeader.id, p.metadataLeader.epoch
	case pd.nextOffset <= p.leader.Target(pd.acks) && !p.withholdsAck(pd):
		pd.result.Err = p.leader.Outcome(pd.acks)
		if pd.acks == replication.AcksLeader {
			p.noteAcknowledged(pd.nextOffset)
		}
	case p.manager.authority.lacksAuthority(p):
		pd.result.Err = errUnconfirmedLeader
	default:
		return false
	}
	return true
}

// withholdsAck reports whether an append that has reached its target must still wait, because the successor in a handover lacks it, or
// because no ack claim covers it. It then requests the claim. p.mu is held.
func (p *Partition) withholdsAck(pd *pendingAppend) bool {
	switch {
	case pd.acks != replication.AcksLeader:
		return false
	case p.handover != nil && pd.nextOffset > p.handover.successorEnd:
		return true
	case p.claim.Covers() || p.isrState == nil || pd.nextOffset <= p.leader.HighWatermark() || planted.Is(planted.AcksWithoutClaim):
		return false
	}
	if p.claim.Open(p.manager.elapsed()) {
		p.manager.claims.add(p)
	}
	return true
}

// noteAcknowledged is called for each append that is acknowledged with acks=1. p.mu is held.
func (p *Partition) noteAcknowledged(next kafkaproto.Offset) {
	if invariants.Enabled && p.isrState != nil && !planted.Is(planted.AcksWithoutClaim) { // see controller/ack_claims.go
		high := p.leader.HighWatermark()
		invariants.Check(next <= high || p.claim.Covers(), "%s acknowledges up to %d without a claim, above the high watermark %d", p.id, next, high)
	}
	if p.isrState != nil && p.leader.HighWatermark() >= p.acknowledged {
		p.replicatedAt = p.manager.elapsed() // the followers of an idle partition do not report that they are still caught up
	}
	p.acknowledged = max(p.acknowledged, next)
}

// ackQueueIndex returns the index in Partition.acks of the queue in which an append waits.
func ackQueueIndex(acks int16) int {
	if acks == replication.AcksAll {
		return 1
	}
	return 0
}

// takeCompleted removes the appends that can complete from their queues. Each queue is sorted by offset, so the scan
// stops at the first append that must keep waiting. p.mu is held.
func (p *Partition) takeCompleted() completionList {
	if p.handover != nil && p.handover.epoch < p.metadataLeader.epoch {
		p.handover = nil
	}
	completed := p.takeHeld()
	for i := range p.acks {
		q := &p.acks[i]
		q.checkSyncTimer()
		for pd := q.first; pd != nil && p.canComplete(pd); pd = q.first {
			q.remove(pd)
			completed.add(pd)
		}
	}
	return completed
}

// expire removes the appends that have timed out from their queues. Their records stay in the log and may still be
// committed. next is the earliest deadline of the remaining appends and the handover, or 0 if there is none. p.mu is held.
func (p *Partition) expire(now time.Duration) (completed completionList, next time.Duration) {
	next = p.endHandover(now)
	completed = p.takeCompleted()
	for i := range p.acks {
		for pd := p.acks[i].first; pd != nil; {
			succ := pd.succ
			if pd.deadline <= now {
				p.acks[i].remove(pd)
				pd.result.Err = kafkaproto.ErrRequestTimedOut
				completed.add(pd)
			} else if next == 0 || pd.deadline < next {
				next = pd.deadline
			}
			pd = succ
		}
	}
	return completed, next
}

// ackQueue holds the waiting appends with one value of acks, sorted by their next offset. It is the partition's produce
// purgatory.
type ackQueue struct {
	first, last *pendingAppend
	timed       *pendingAppend // waits for the leader's sync; see sync_wait.go
}

// insert adds an append in offset order. It searches from the tail, where almost all appends other than duplicates
// belong.
func (q *ackQueue) insert(pd *pendingAppend) {
	at := q.last
	for at != nil && at.nextOffset > pd.nextOffset {
		at = at.prev
	}
	pd.prev = at
	if at == nil {
		pd.succ, q.first = q.first, pd
	} else {
		pd.succ, at.succ = at.succ, pd
	}
	if pd.succ == nil {
		q.last = pd
	} else {
		pd.succ.prev = pd
	}
}

func (q *ackQueue) remove(pd *pendingAppend) {
	if q.timed == pd {
		q.timed = nil
	}
	if pd.prev == nil {
		q.first = pd.succ
	} else {
		pd.prev.succ = pd.succ
	}
	if pd.succ == nil {
		q.last = pd.prev
	} else {
		pd.succ.prev = pd.prev
	}
	pd.prev, pd.succ = nil, nil
}

// completionList is a list of appends that were removed from a queue. The caller completes them after releasing
// Partition.mu.
type completionList struct {
	first, last *pendingAppend
}

func (c *completionList) add(pd *pendingAppend) {
	if c.last == nil {
		c.first = pd
	} else {
		c.last.succ = pd
	}
	c.last = pd
}

func (c completionList) completeAll() {
	for pd := c.first; pd != nil; {
		succ := pd.succ
		pd.succ = nil
		pd.complete()
		pd = succ
	}
}

// recordErrors returns the per-record errors in err, for clients that display them (KIP-467).
func recordErrors(err error) []kafkaproto.RecordError {
	if e, ok := errors.AsType[*kafkaproto.RecordErrors](err); ok {
		return e.Records
	}
	return nil
}
