package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/registry/topicconfig"
	"github.com/streambus/streambus/replication"
)

// AppendRequest asks for record batches to be appended.
type AppendRequest struct {
	// Records are whole batches of format v2. They are stamped in place, and belong to the partition until Release.
	Records []byte
	Acks    int16         // 0, 1 or -1
	Timeout time.Duration // of acks 1 and -1
	// CurrentLeaderEpoch is the epoch that the caller believes in, -1 for none.
	CurrentLeaderEpoch kafkaproto.LeaderEpoch

	// Client is set for what a producer sent, with the Version of its Produce request: from 3 on exactly one batch is
	// allowed, below 7 zstd is not, from 12 on the broker adds the partition to the transaction.
	Client          bool
	Version         int16
	TransactionalID string
	GatherQuestions bool // VerifyRequest.Gather

	// Here is set if the caller's goroutine may write a small append to the log inline. It is called before the records become
	// visible. nil: the log's writer writes them.
	Here log.Publisher

	// Schemas validates a client's schema ids if the topic requires it. Nil if the broker has no schema registry.
	Schemas   topicconfig.Validator
	inspector kafkaproto.RecordInspector

	// AdmitProducer is called for each batch whose producer id the partition does not know. An error rejects the append. May be nil.
	AdmitProducer func() error

	// Times is set for an append that is traced.
	Times *AppendTimes

	// Release is called once, when Records is no longer needed. May be nil.
	Release func()
	// Done is called once with the answer; for acks=0 only if there is an error. It may come before Append returns or
	// later from any goroutine, the storage engine's too, so it must not block. May be nil.
	Done func(AppendResult)
}

// AppendResult is the answer to an append.
type AppendResult struct {
	Err           error
	BaseOffset    kafkaproto.Offset    // of the first record; of the first attempt for a duplicate; -1 with an error
	LogAppendTime kafkaproto.Timestamp // -1 if the topic keeps the producer's timestamps
	LogStart      kafkaproto.Offset    // -1 with errors, but for those of the records and their producer
	RecordErrors  []kafkaproto.RecordError
	LeaderID      int32 // with an error, who leads as far as this node knows; else -1
	LeaderEpoch   kafkaproto.LeaderEpoch
}

var emptyResult = AppendResult{
	BaseOffset: kafkaproto.NoOffset, LogAppendTime: kafkaproto.NoTimestamp, LogStart: kafkaproto.NoOffset,
	LeaderID: -1, LeaderEpoch: kafkaproto.NoLeaderEpoch,
}

// Append validates the batches, appends them, and answers when the acks are complete: at once for acks=0, when the leader has the
// records for acks=1, when the high watermark has passed them for acks=all. A duplicate gets the offset of the original, and is
// answered when the original may be. After Timeout the answer is REQUEST_TIMED_OUT, and the records stay in the log. Append may block
// while the engine has too much to write.
func (p *Partition) Append(r AppendRequest) {
	pd := newPending(p, &r)
	now := p.manager.now()
	if err := p.admit(r.Acks, r.CurrentLeaderEpoch); err != nil {
		if r.Client && errors.Is(err, kafkaproto.ErrNotEnoughReplicas) {
			p.log().Refused(r.Records)
		}
		pd.refuse(err)
		return
	}
	t := p.topic.Load()
	if t.mirror { // before a transaction's coordinator is asked; appendToLog looks again
		pd.refuse(refuseMirror(p.log(), r.Records))
		return
	}
	data, err := t.validateWithSchemas(p, &r, kafkaproto.Timestamp(now.UnixMilli()))
	if err == nil && r.AdmitProducer != nil {
		err = admitProducers(data, p.log(), r.AdmitProducer)
	}
	if err != nil {
		if errors.Is(err, kafkaproto.ErrMessageTooLarge) || errors.Is(err, kafkaproto.ErrRecordListTooLarge) {
			t.traffic.bytesRejected.Add(uint64(len(r.Records)))
		}
		pd.refuse(err)
		return
	}
	if len(data) > 0 && &data[0] != &r.Records[0] {
		pd.free() // the batches were rebuilt in other memory
	}
	a := log.Append{
		Data: data, Now: kafkaproto.Timestamp(now.UnixMilli()), LogAppendTime: t.logAppendTime,
		Origin: log.OriginClient, Inline: r.Here != nil, Done: pd.logDone,
	}
	if !r.Client {
		a.Origin = log.OriginCoordinator
	}
	if batch := kafkaproto.Batch(data); r.Client && batch.IsTransactional() && batch.ProducerID() >= 0 {
		if r.Version >= addsPartitions {
			a.TransactionVersion = 2
		}
		p.appendVerified(pd, a, &r)
		return
	}
	p.submit(pd, a)
}

// admit makes the checks that do not need the batches: leadership, leader epoch, and the size of the ISR.
func (p *Partition) admit(acks int16, asked kafkaproto.LeaderEpoch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if acks < replication.AcksAll || acks > replication.AcksLeader {
		return p.leader.Admit(acks)
	}
	if p.unavailable != nil {
		return p.unavailable
	}
	if err := replication.CheckEpoch(asked, p.metadataLeader.epoch); err != nil {
		return err
	}
	if p.manager.authority.of(p) != replication.Confirmed {
		return errUnconfirmedLeader
	}
	if p.tiering.Load().mustWait() {
		return errStoreFirst
	}
	if p.topic.Load().held {
		return errHeld
	}
	return p.leader.Admit(acks)
}

// errHeld is an error after which clients try again, so they go on if the way back is cancelled.
var errHeld error = kafkaproto.ErrNotEnoughReplicas.With("the cluster rejects writes during streambus import back")

// submit appends the batches, and answers when the acks are complete.
func (p *Partition) submit(pd *pending, a log.Append) {
	p.finishAppend(pd, p.appendToLog(pd, a))
}

// finishAppend must follow appendToLog, with its error. It writes the bytes if the log has left that to this goroutine, and answers now or
// when the acks are complete. The caller holds no lock.
func (p *Partition) finishAppend(pd *pending, err error) {
	if held := pd.unwrittenIn; held != nil {
		pd.unwrittenIn = nil
		if pd.withNextSync {
			held.LeaveForSync(pd.publisher)
		} else {
			held.WriteInline(pd.publisher)
		}
	}
	if err != nil {
		pd.refuse(err)
		return
	}
	if pd.duplicate {
		pd.free() // the log has kept no bytes and will not call logDone
		pd.endsLeft.Add(-1)
	}
	p.await(pd)
}

// appendToLog appends the batches to the log, under the current leader epoch. The caller must call finishAppend next. After an error
// the log has none of the batches.
func (p *Partition) appendToLog(pd *pending, a log.Append) error {
	p.role.RLock()
	defer p.role.RUnlock()
	p.mu.Lock()
	unavailable := p.unavailable
	a.Epoch, pd.failures = p.metadataLeader.epoch, p.failures
	pd.withNextSync = p.insync == nil && pd.acks != replication.AcksNone && p.leader.Durable()
	p.mu.Unlock()
	if unavailable != nil {
		return unavailable
	}
	l := p.log()
	if p.topic.Load().mirror {
		return refuseMirror(l, a.Data)
	}
	if p.topic.Load().registryOwned && !kafkaproto.Batch(a.Data).IsControl() {
		return errRegistryOwned
	}
	done, err := l.Append(a)
	if err != nil {
		return appendError(err)
	}
	if a.Inline {
		pd.unwrittenIn = l
	}
	pd.next = done.Last + 1
	pd.result.BaseOffset, pd.result.LogAppendTime, pd.result.LogStart = done.First, done.LogAppendTime, done.LogStart
	if pd.duplicate = done.Duplicate; !done.Duplicate {
		p.topic.Load().traffic.appended(done.First, pd.next, len(a.Data))
		if pd.times != nil {
			pd.times.noteAppended(p, pd.next)
		}
	}
	return nil
}

// appendError gives an error of the log a Kafka code. Errors of the sequence checks have theirs already.
func appendError(err error) error {
	if kafkaproto.Code(err) != kafkaproto.ErrUnknownServerError.Num {
		return err
	}
	return storageError(err)
}
