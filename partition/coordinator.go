package partition

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// This file has the methods for a coordinator that stores its records in the partition. The coordinator passes the
// leader epoch in which it loaded its state. The methods fail in any other epoch, because another leader may have
// appended records that the coordinator has not seen.

// CoordinatorAppend is a request to append a coordinator's batches.
type CoordinatorAppend struct {
	// Records holds whole batches of format v2. This process has built them, so they are not validated. The log assigns
	// their offsets in place. They belong to the partition until Written is called.
	Records []byte
	Epoch   kafkaproto.LeaderEpoch
	// TransactionVersion is Marker.Version for a transaction marker, and 0 for records.
	TransactionVersion int16
	// Inline lets the caller's goroutine write small batches itself. The caller must hold no lock.
	Inline bool
	// Continued indicates that a dependent append follows as soon as these records are written, and shares their sync.
	// The write is therefore not deferred until the next sync.
	Continued bool
	// Unawaited indicates that no request waits for the records to be committed, so their sync may be delayed.
	Unawaited bool
	// Written is called once, unless AppendRecords returns an error, when the log no longer needs the bytes. Its
	// argument is nil, or the reason that they were not written (a full disk, a failed directory). Nil means only that
	// they are queued: see Committed. The storage engine's writer may call it before AppendRecords returns, so it must
	// not block.
	Written func(error)
}

// AppendRecords appends batches without waiting for acks, and returns their offset range [base, next). They are
// committed when the high watermark reaches next (Committed). The errors are those of an append with acks=all:
// NOT_LEADER_OR_FOLLOWER, the leader epoch errors, NOT_ENOUGH_REPLICAS, RECORD_LIST_TOO_LARGE and KAFKA_STORAGE_ERROR.
// It may block while the storage engine has a write backlog.
func (p *Partition) AppendRecords(r CoordinatorAppend) (base, next kafkaproto.Offset, err error) {
	l, appended, err := r.appendTo(p)
	switch {
	case err != nil:
		return kafkaproto.NoOffset, kafkaproto.NoOffset, err
	case r.Inline && !r.Continued && p.isUnreplicatedDurable():
		l.LeaveForSync(nil)
	case r.Inline:
		l.WriteInline(nil)
	}
	return appended.First, appended.Last + 1, nil
}

// appendTo queues the batches in the partition's log. It returns that log, on which the caller must perform the write
// if Inline is set.
func (r *CoordinatorAppend) appendTo(p *Partition) (*log.Log, log.Appended, error) {
	p.roleMu.RLock()
	defer p.roleMu.RUnlock()
	return r.appendLocked(p)
}

// appendLocked is appendTo with p.roleMu held.
func (r *CoordinatorAppend) appendLocked(p *Partition) (*log.Log, log.Appended, error) {
	t := p.topic.Load()
	if err := t.batches.CheckSize(len(r.Records)); err != nil {
		return nil, log.Appended{}, err
	}
	if err := p.admit(write{fromCoordinator, replication.AcksAll, r.Epoch}); err != nil {
		return nil, log.Appended{}, err
	}
	l := p.log()
	appended, err := p.appendAsLeader(l, log.Append{
		Data: r.Records, Epoch: r.Epoch, LogAppendTime: t.logAppendTime, Now: kafkaproto.Timestamp(p.manager.now().UnixMilli()),
		Origin: log.OriginCoordinator, TransactionVersion: r.TransactionVersion, Inline: r.Inline, Unawaited: r.Unawaited,
		Done: func(err error) {
			if err != nil {
				err = storageError(err)
			}
			r.Written(err)
		},
	})
	if err != nil {
		return nil, log.Appended{}, appendError(err)
	}
	t.traffic.appended(appended.First, appended.Last+1, len(r.Records))
	return l, appended, nil
}

// isUnreplicatedDurable reports whether the partition has no followers and counts only durable records. If so, records
// are neither read nor acknowledged before this node has synced them.
func (p *Partition) isUnreplicatedDurable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isrState == nil && p.leader.Durable()
}

// Precedes reports whether records that are appended to q can survive a crash only if those written to p before them
// survive too. That holds if no other node has a replica of either partition, and one write-ahead log stores both in
// write order.
func (p *Partition) Precedes(q *Partition) bool {
	return p.Dir() == q.Dir() && p.isSoleReplica() && q.isSoleReplica()
}

func (p *Partition) isSoleReplica() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unavailable == nil && p.isrState == nil && p.move == nil
}

// Full reports whether a coordinator's appends fail because the disk is full, including the coordinators' share of the
// reserve.
func (p *Partition) Full() bool {
	e := p.Dir().Engine
	return e != nil && e.Disk().Exhausted
}

// Committed returns the high watermark. It fails unless this node leads in the given epoch.
func (p *Partition) Committed(epoch kafkaproto.LeaderEpoch) (kafkaproto.Offset, error) {
	v := p.snapshot(epoch)
	return v.high, v.err
}

// LogEnds returns the offsets of the log. It fails unless this node leads in the given epoch.
func (p *Partition) LogEnds(epoch kafkaproto.LeaderEpoch) (log.Ends, error) {
	v := p.snapshot(epoch)
	return p.log().Ends(), v.err
}

// ReadLog reads whole batches from an offset up to the written position, whether or not they are committed. A
// coordinator uses it to load its state. At the end of the log the read is empty. The caller releases the read. cursor
// may be nil. On a diskless topic it returns records, never references, and waits for the object store.
func (p *Partition) ReadLog(epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset, maxBytes int, cursor *log.Cursor) (*log.Read, error) {
	if v := p.snapshot(epoch); v.err != nil {
		return nil, v.err
	}
	if p.HasReferences() {
		return p.awaitRecords(from, p.log().Ends().Written, maxBytes, p.manager.storeDeadline())
	}
	read, err := p.readLog(log.ReadRequest{
		From: from, UpTo: p.log().Ends().Written, MaxBytes: maxBytes, MinOneBatch: true, Cursor: cursor,
	})
	if err != nil {
		return nil, p.readError(err)
	}
	return read, nil
}
