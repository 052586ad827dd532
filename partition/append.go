package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition/internal/validate"
	"github.com/streambus/streambus/partition/replication"
)

// AppendRequest is a request to append record batches.
type AppendRequest struct {
	// Records holds whole batches of format v2. The log assigns their offsets and leader epoch in place. They belong to
	// the partition until Release is called.
	Records []byte
	Acks    int16         // 0, 1 or -1
	Timeout time.Duration // how long acks=1 and acks=all may wait
	// CurrentLeaderEpoch is the leader epoch that the caller expects, or -1 to skip the check.
	CurrentLeaderEpoch kafkaproto.LeaderEpoch

	// Client is set for records from a producer, and Version is the version of its Produce request. Version 3 and later
	// allow exactly one batch, 7 and later allow zstd, and with 12 and later the broker adds the partition to the
	// transaction.
	Client          bool
	Version         int16
	TransactionalID string
	GatherQuestions bool // allows batching of transaction verifications; see VerifyRequest.Gather

	// Reference is set if Records is the reference to a batch that a gateway has validated and uploaded.
	Reference bool
	// HeldBytes is the request memory that ordinary topics lack while Append waits for the object store.
	HeldBytes int
	// Abandoned may be set on a diskless topic. If it returns true after the upload, the batches are not appended, because their
	// producer may have retried them, and written later ones, in the meantime.
	Abandoned func() bool
	// Backlog estimates the bytes that the client is trying to write. See log.Append.Backlog.
	Backlog int

	// Here is set if the caller's goroutine may write a small append to the log inline. It is notified just before the
	// records become visible. If it is nil, the log's writer goroutine writes them.
	Here log.Publisher

	// Schemas validates a client's schema ids if the topic requires it. Nil if the broker has no schema registry.
	Schemas topicconfig.Validator

	// Sampler belongs to the client's connection. If it is nil, the batches are validated fully, whatever message.validation says.
	Sampler *Sampler

	// AdmitProducer is called for each batch whose producer id the partition does not know. An error rejects the append. May be nil.
	AdmitProducer func() error

	// Times is set for an append that is traced.
	Times *AppendTimes

	// Release is called once, when Records is no longer needed. May be nil.
	Release func()
	// Done is called once with the result; for acks=0, only if there is an error. It may be called before Append
	// returns, or later from any goroutine, including the storage engine's, so it must not block. May be nil.
	Done func(AppendResult)
}

// AppendResult is the result of an append.
type AppendResult struct {
	Err           error
	BaseOffset    kafkaproto.Offset    // offset of the first record, or of the original for a duplicate; -1 if rejected
	LogAppendTime kafkaproto.Timestamp // -1 if the topic keeps the producer's timestamps
	LogStart      kafkaproto.Offset    // -1 if rejected, except for validation and producer state errors
	RecordErrors  []kafkaproto.RecordError
	LeaderID      int32 // the leader according to the metadata if the append was rejected or leadership was lost; else -1
	LeaderEpoch   kafkaproto.LeaderEpoch
}

var emptyResult = AppendResult{
	BaseOffset: kafkaproto.NoOffset, LogAppendTime: kafkaproto.NoTimestamp, LogStart: kafkaproto.NoOffset,
	LeaderID: -1, LeaderEpoch: kafkaproto.NoLeaderEpoch,
}

// Append validates the batches, appends them to the leader's log, and calls r.Done when the acks are satisfied. It
// corresponds to Kafka's ReplicaManager.appendRecords for one partition. It may block while the storage engine has a
// write backlog.
//
// An append with acks=all takes these steps:
//
//  1. admit decides whether the leader accepts it (admission.go), validateAppend checks the batches, and pack may compress them.
//  2. appendToLog passes the batches to the log, which checks sequence numbers, detects duplicates, assigns offsets and
//     starts the write (log/wal_writer.go). The first batch of a transaction is verified with its coordinator
//     beforehand (appendVerified).
//  3. completeOrEnqueue puts the append in an ackQueue.
//  4. The storage engine reports the leader's new positions after the write, and again after the sync (onLogUpdate).
//     The first report wakes the waiting fetches of the followers, so replication overlaps with the leader's sync.
//     Their next fetches report their own positions (fetch_cycle.go, updateFollowerState).
//  5. Each report may advance the high watermark. Once that has passed the records, takeCompleted removes the append
//     from its queue, and the reporting goroutine calls r.Done.
//
// With acks=1, the append waits only for the leader's own position, and with acks=0 for nothing. flush.go describes
// which position counts. A duplicate gets the offset of the original, and waits until that offset satisfies its acks.
// After r.Timeout the result is REQUEST_TIMED_OUT, and the records stay in the log.
//
// On a diskless topic, the batches are uploaded between steps 1 and 2 (appendDiskless). Replicating a reference takes
// little time beside that, so acks=1 is treated as acks=all.
func (p *Partition) Append(r AppendRequest) {
	if r.Acks == replication.AcksLeader && p.Diskless() {
		r.Acks = replication.AcksAll
	}
	pd := newPendingAppend(p, &r)
	now := p.manager.now()
	if err := p.admit(r.write()); err != nil {
		pd.reject(err)
		return
	}
	t := p.topic.Load()
	pd.sampled = t.sampled
	batches := validate.Request{Records: r.Records, Client: r.Client, Version: r.Version, Now: kafkaproto.Timestamp(now.UnixMilli())}
	data, err := t.validateAppend(p, &r, &batches)
	if err == nil && r.AdmitProducer != nil {
		err = admitProducers(data, p.log(), r.AdmitProducer)
	}
	if err != nil {
		if errors.Is(err, kafkaproto.ErrMessageTooLarge) || errors.Is(err, kafkaproto.ErrRecordListTooLarge) {
			t.traffic.bytesRejected.Add(uint64(len(batches.Records)))
		}
		pd.reject(err)
		return
	}
	if len(data) > 0 && &data[0] != &r.Records[0] {
		pd.records = data
		pd.releaseRecords() // the batches were rebuilt in new memory
	}
	if r.Client && !r.Reference {
		kafkaproto.ClearPackedMarks(data)
	}
	if t.diskless || r.Reference {
		p.appendDiskless(pd, data, r)
		return
	}
	if p.uploads.Load() > 0 { // the topic was diskless until a moment ago, and the batches must keep their order
		p.manager.diskless.Flush(p.manager.ctx)
	}
	if t.packs && r.Client {
		data = p.packing.pack(pd, data)
	}
	p.appendValid(pd, data, &r, now)
}

// appendValid continues Append with the bytes for the log.
func (p *Partition) appendValid(pd *pendingAppend, data []byte, r *AppendRequest, now time.Time) {
	a := log.Append{
		Data: data, Now: kafkaproto.Timestamp(now.UnixMilli()), LogAppendTime: p.topic.Load().logAppendTime,
		Origin: log.OriginClient, Inline: r.Here != nil, Backlog: r.Backlog, Done: pd.logDone,
	}
	if !r.Client {
		a.Origin = log.OriginCoordinator
	}
	if batch := kafkaproto.Batch(data); r.Client && batch.IsTransactional() && batch.ProducerID() >= 0 {
		if r.Version >= produceAddsPartitions {
			a.TransactionVersion = 2
		}
		p.verifications.appendVerified(pd, a, r)
		return
	}
	p.submit(pd, a)
}

func (r *AppendRequest) write() write {
	w := write{source: fromBroker, acks: r.Acks, epoch: r.CurrentLeaderEpoch}
	if r.Client {
		w.source = fromProducer
	}
	return w
}

// submit appends the batches, and completes the append when its acks are satisfied.
func (p *Partition) submit(pd *pendingAppend, a log.Append) {
	p.finishAppend(pd, p.appendToLog(pd, a))
}

// finishAppend must be called after appendToLog, with its error. It performs the inline write, if the log has left one
// to this goroutine, and then completes or queues the append. It is separate from appendToLog because the write and the
// completion run callbacks, so the caller must hold no lock.
func (p *Partition) finishAppend(pd *pendingAppend, err error) {
	if inlineLog := pd.inlineLog; inlineLog != nil {
		pd.inlineLog = nil
		if pd.deferToSync {
			inlineLog.LeaveForSync(pd.publisher)
		} else {
			inlineLog.WriteInline(pd.publisher)
		}
	}
	if err != nil {
		pd.reject(err)
		return
	}
	if pd.duplicate {
		pd.releaseRecords() // the log keeps no bytes of a duplicate and will not call logDone
		pd.refs.Add(-1)     // the reference that logDone would drop
	}
	p.completeOrEnqueue(pd)
}

// appendToLog appends the batches to the log under the current leader epoch. The state may have changed since admit,
// so it checks again under roleMu, which keeps the epoch fixed until the log has accepted the batches. After an error,
// the log has none of them. The caller must call finishAppend next.
func (p *Partition) appendToLog(pd *pendingAppend, a log.Append) error {
	p.roleMu.RLock()
	defer p.roleMu.RUnlock()
	p.mu.Lock()
	rejection := p.admitLocked(pd.write)
	if rejection == nil && pd.write.awaitsResponse() {
		pd.counted = true
		p.appending++
	}
	a.Epoch, pd.writeFailures = p.metadataLeader.epoch, p.writeFailures
	// Without followers, nothing reads a durable topic's records before their sync, so the write can wait for it.
	pd.deferToSync = p.isrState == nil && pd.acks != replication.AcksNone && p.leader.Durable()
	p.mu.Unlock()
	if rejection == ErrMirror && pd.uploaded {
		return errNotLeader // the caller handles ErrMirror only while it still has the records
	}
	if rejection != nil {
		return rejection
	}
	l := p.log()
	size := len(a.Data)
	isReference := size > 0 && kafkaproto.Batch(a.Data).IsReference()
	if isReference {
		if err := p.admitReferences(a.Data); err != nil {
			return err
		}
		size = diskless.RecordBytes(a.Data)
	}
	// One goroutine appends the uploaded references of all partitions and directories. It must not wait for a disk, nor
	// for a lock of a marker or a gateway's reference that does.
	a.NoWait = isReference || p.Diskless()
	if pd.timer.began != 0 {
		pd.timer.queued = p.manager.elapsed() // back-pressure is a wait for earlier syncs
	}
	if pd.sampled {
		p.unvalidated.Store(true)
	}
	appended, err := p.appendAsLeader(l, a)
	if err != nil {
		return appendError(err)
	}
	if a.Inline {
		pd.inlineLog = l
	}
	pd.nextOffset = appended.Last + 1
	pd.result.BaseOffset, pd.result.LogAppendTime, pd.result.LogStart = appended.First, appended.LogAppendTime, appended.LogStart
	if pd.duplicate = appended.Duplicate; !appended.Duplicate {
		traffic := p.topic.Load().traffic
		traffic.appended(appended.First, pd.nextOffset, size+pd.savedBytes)
		if pd.savedBytes > 0 {
			traffic.packingSavedBytes.Add(uint64(pd.savedBytes))
		}
		if pd.times != nil {
			pd.times.noteAppended(p, pd.nextOffset)
		}
	}
	return nil
}

// appendError maps an error of the log to a Kafka error. Errors of the sequence checks already have a code.
func appendError(err error) error {
	if kafkaproto.Code(err) != kafkaproto.ErrUnknownServerError.Num {
		return err
	}
	return storageError(err)
}
