package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// pending is an append that is not finished. Two things have to happen, in either order: the log no longer needs the bytes
// (written), and the caller is answered (answer). After both the struct goes back to the pool.
type pending struct {
	p        *Partition
	acks     int16
	next     kafkaproto.Offset // the offset after the append's last record
	deadline time.Duration     // as Manager.elapsed counts
	release  func()
	done     func(AppendResult)
	result   AppendResult
	times    *AppendTimes // nil for most
	logDone  func(error)  // p.written, bound once

	unwrittenIn  *log.Log      // the log whose bytes this append's goroutine has to write inline; nil: none
	withNextSync bool          // the bytes may be written as late as the next sync, because nobody can read them before
	publisher    log.Publisher // AppendRequest.Here
	client       bool          // from a producer: it counts as a Produce request
	duplicate    bool          // the log already has these records; it keeps no bytes and does not call logDone
	failures     uint32        // Partition.failures when the log received the append

	endsLeft atomic.Int32 // how many of the two have not happened yet

	// p.mu guards the rest.
	prev, succ *pending
	failed     error // the log could not write it
}

var pendings sync.Pool

func newPending(p *Partition, r *AppendRequest) *pending {
	pd, ok := pendings.Get().(*pending)
	if !ok {
		pd = new(pending)
		pd.logDone = pd.written
	}
	pd.p, pd.acks, pd.release, pd.done, pd.publisher = p, r.Acks, r.Release, r.Done, r.Here
	pd.deadline = p.manager.elapsed() + max(r.Timeout, 0)
	pd.result, pd.times = emptyResult, r.Times
	pd.endsLeft.Store(2)
	if pd.client = r.Client; pd.client {
		p.topic.Load().traffic.produces.Add(1)
	}
	return pd
}

// end is called when the log no longer needs the bytes, and when the caller is answered. The second call frees the struct.
func (pd *pending) end() {
	if pd.endsLeft.Add(-1) > 0 {
		return
	}
	*pd = pending{logDone: pd.logDone}
	pendings.Put(pd)
}

// free gives the caller's bytes back.
func (pd *pending) free() {
	if pd.release != nil {
		pd.release()
		pd.release = nil
	}
}

// written is called by the log when it no longer needs the bytes: they are written, or err says why they never will be.
func (pd *pending) written(err error) {
	pd.free()
	if err != nil {
		pd.p.notWritten(pd, storageError(err))
	} else if pd.times != nil {
		pd.times.Written.Store(pd.p.manager.now().UnixNano())
	}
	pd.end()
}

// notWritten fails an append that the log could not write, for example because the disk is full. The log then gives the same offsets
// to other records, so retries that wait for these offsets fail too: the log never calls back for a duplicate, which would be
// acknowledged for another producer's record. The log takes no new appends until it has reported all that failed.
func (p *Partition) notWritten(pd *pending, err error) {
	written := p.log().Ends().Written
	var failed ackChain
	p.mu.Lock()
	p.failures++
	pd.failed = err
	for i := range p.acks {
		for w := p.acks[i].last; w != nil && w.next > written; {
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
	failed.finish()
}

// refuse answers an append with an error. The log has not accepted it.
func (pd *pending) refuse(err error) {
	pd.free()
	pd.p.mu.Lock()
	leader := pd.p.metadataLeader
	pd.p.mu.Unlock()
	pd.result = emptyResult
	pd.result.Err, pd.result.RecordErrors = err, recordErrors(err)
	pd.result.LeaderID, pd.result.LeaderEpoch = leader.id, leader.epoch
	if answerHasLogStart(err) {
		pd.result.LogStart = pd.p.log().Ends().Start
	}
	pd.endsLeft.Add(-1)
	pd.answer()
}

// answerHasLogStart returns whether Kafka's answer has the log start offset with this error. It has for errors of the records and of
// their producer: the producer can see from it that its earlier records have been deleted.
func answerHasLogStart(err error) bool {
	switch kafkaproto.Code(err) {
	case kafkaproto.ErrInvalidRecord.Num, kafkaproto.ErrInvalidTimestamp.Num,
		kafkaproto.ErrOutOfOrderSequenceNumber.Num, kafkaproto.ErrInvalidProducerEpoch.Num:
		return true
	}
	return false
}

// answer calls the caller back. With acks=0 it does so for errors only.
func (pd *pending) answer() {
	if pd.client && pd.result.Err != nil {
		pd.p.topic.Load().traffic.failedProduces.Add(1)
	}
	if pd.done != nil && (pd.acks != replication.AcksNone || pd.result.Err != nil) {
		pd.done(pd.result)
	}
	pd.end()
}

// await answers the append now if it can be answered, else it queues the append until its acks are complete.
func (p *Partition) await(pd *pending) {
	p.mu.Lock()
	if !p.answerReady(pd) {
		p.acks[queueOf(pd.acks)].insert(pd)
		p.watch(pd.deadline)
		p.mu.Unlock()
		return
	}
	p.mu.Unlock()
	pd.answer()
}

// answerReady returns whether the append can be answered now. If so, it has set the append's error. p.mu is held.
func (p *Partition) answerReady(pd *pending) bool {
	switch {
	case pd.failed != nil:
		pd.result.Err = pd.failed
	case pd.duplicate && pd.failures != p.failures:
		pd.result.Err = kafkaproto.ErrKafkaStorageError.With("the original of this retried batch may not have been written")
	case pd.acks == replication.AcksNone:
	case p.unavailable != nil:
		pd.result.Err, pd.result.LeaderID, pd.result.LeaderEpoch = p.unavailable, p.metadataLeader.id, p.metadataLeader.epoch
	case pd.next <= p.leader.Target(pd.acks):
		pd.result.Err = p.leader.Outcome(pd.acks)
	case p.manager.authority.suspended(p):
		pd.result.Err = errUnconfirmedLeader
	default:
		return false
	}
	return true
}

// queueOf returns the index in Partition.acks of the queue in which an append waits.
func queueOf(acks int16) int {
	if acks == replication.AcksAll {
		return 1
	}
	return 0
}

// takeAnswered removes the appends that can be answered from their queues. p.mu is held.
func (p *Partition) takeAnswered() ackChain {
	var chain ackChain
	for i := range p.acks {
		q := &p.acks[i]
		for pd := q.first; pd != nil && p.answerReady(pd); pd = q.first {
			q.remove(pd)
			chain.add(pd)
		}
	}
	return chain
}

// expire removes the appends that have timed out from their queues. Their records stay in the log and may still be committed. next is
// the earliest deadline of those that still wait, 0 if there are none. p.mu is held.
func (p *Partition) expire(now time.Duration) (chain ackChain, next time.Duration) {
	for i := range p.acks {
		for pd := p.acks[i].first; pd != nil; {
			succ := pd.succ
			if pd.deadline <= now {
				p.acks[i].remove(pd)
				pd.result.Err = kafkaproto.ErrRequestTimedOut
				chain.add(pd)
			} else if next == 0 || pd.deadline < next {
				next = pd.deadline
			}
			pd = succ
		}
	}
	return chain, next
}

// ackQueue holds the appends that wait for one kind of acks, sorted by their next offset.
type ackQueue struct {
	first, last *pending
}

// insert keeps the queue sorted by next offset. It searches from the end, where all appends belong except duplicates.
func (q *ackQueue) insert(pd *pending) {
	at := q.last
	for at != nil && at.next > pd.next {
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

func (q *ackQueue) remove(pd *pending) {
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

// ackChain is a list of appends that were removed from a queue. They are answered when Partition.mu is released.
type ackChain struct {
	first, last *pending
}

func (c *ackChain) add(pd *pending) {
	if c.last == nil {
		c.first = pd
	} else {
		c.last.succ = pd
	}
	c.last = pd
}

func (c ackChain) finish() {
	for pd := c.first; pd != nil; {
		succ := pd.succ
		pd.succ = nil
		pd.answer()
		pd = succ
	}
}
