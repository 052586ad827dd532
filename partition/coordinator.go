package partition

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// These are the methods for a coordinator whose records are in the partition. The coordinator passes the leader epoch in which it was
// loaded to each of them. In any other epoch they fail, because another leader may have appended records that the coordinator does not
// know.

// CoordinatorAppend asks for a coordinator's batches to be appended.
type CoordinatorAppend struct {
	// Records are whole batches of format v2, made by this process: they are not validated. They are stamped in place,
	// and belong to the partition until Written.
	Records []byte
	Epoch   kafkaproto.LeaderEpoch
	// TransactionVersion is that of a transaction's marker (Marker.Version); 0 for records.
	TransactionVersion int16
	// Inline has the caller's goroutine write small batches itself. The caller must hold no lock.
	Inline bool
	// Continued says that somebody goes on as soon as the records are written, and appends what is flushed with them.
	Continued bool
	// Unawaited says that nobody waits until the records are committed.
	Unawaited bool
	// Written is called once if there was no error, when the bytes are no longer needed: nil, or why they were not
	// written (a full disk, a failed directory). Nil means only queued: see Committed.
	// It may come before AppendRecords returns, from the engine's writer,
	// so it must not block.
	Written func(error)
}

// AppendRecords appends batches and returns their offsets without waiting for the acks: from base up to, but not including, next. They are
// committed when the high watermark reaches next (Committed). The errors are those of an append with acks=all:
// NOT_LEADER_OR_FOLLOWER and the errors of other epochs, NOT_ENOUGH_REPLICAS, RECORD_LIST_TOO_LARGE,
// KAFKA_STORAGE_ERROR. It may block while the engine is behind.
func (p *Partition) AppendRecords(r CoordinatorAppend) (base, next kafkaproto.Offset, err error) {
	l, done, err := r.appendTo(p)
	switch {
	case err != nil:
		return kafkaproto.NoOffset, kafkaproto.NoOffset, err
	case r.Inline && !r.Continued && p.flushedAlone():
		l.LeaveForSync(nil)
	case r.Inline:
		l.WriteInline(nil)
	}
	return done.First, done.Last + 1, nil
}

// appendTo gives the batches to the partition's log, which it returns: with Inline they are to be written there.
func (r *CoordinatorAppend) appendTo(p *Partition) (*log.Log, log.Appended, error) {
	p.role.RLock()
	defer p.role.RUnlock()
	return r.appendLocked(p)
}

// appendLocked is appendTo with p.role held.
func (r *CoordinatorAppend) appendLocked(p *Partition) (*log.Log, log.Appended, error) {
	t := p.topic.Load()
	if n := len(r.Records); n > t.segmentBytes() {
		return nil, log.Appended{}, kafkaproto.ErrRecordListTooLarge.With("%d bytes exceed segment.bytes, %d", n, t.config.SegmentBytes)
	}
	if err := p.admit(replication.AcksAll, r.Epoch); err != nil {
		return nil, log.Appended{}, err
	}
	if p.topic.Load().mirror {
		return nil, log.Appended{}, ErrMirror
	}
	l := p.log()
	done, err := l.Append(log.Append{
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
	t.traffic.appended(done.First, done.Last+1, len(r.Records))
	return l, done, nil
}

// flushedAlone returns whether nobody reads or acknowledges records before this node has flushed them.
func (p *Partition) flushedAlone() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.insync == nil && p.leader.Durable()
}

// Precedes returns whether records that are appended to q can't outlive those that were written to p before: no other node has a replica of
// either partition, and one write-ahead log keeps both in the order of their writes.
func (p *Partition) Precedes(q *Partition) bool {
	return p.Dir() == q.Dir() && p.isOnlyHere() && q.isOnlyHere()
}

func (p *Partition) isOnlyHere() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unavailable == nil && p.insync == nil && p.move == nil
}

// Full returns whether a coordinator's appends fail because the disk is full, including the coordinators' share of the reserve.
func (p *Partition) Full() bool {
	e := p.Dir().Engine
	return e != nil && e.Disk().Exhausted
}

// Committed is the high watermark, while this node leads in that epoch.
func (p *Partition) Committed(epoch kafkaproto.LeaderEpoch) (kafkaproto.Offset, error) {
	v := p.snapshot(epoch)
	return v.high, v.err
}

// LogEnds are the ends of the log, while this node leads in that epoch.
func (p *Partition) LogEnds(epoch kafkaproto.LeaderEpoch) (log.Ends, error) {
	v := p.snapshot(epoch)
	return p.log().Ends(), v.err
}

// ReadLog reads whole batches from an offset on, up to the written end, whether they are committed or not. A coordinator loads its state
// with it. At the end of the log the read is empty. The caller releases the read. cursor may be nil.
func (p *Partition) ReadLog(epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset, maxBytes int, cursor *log.Cursor) (*log.Read, error) {
	if v := p.snapshot(epoch); v.err != nil {
		return nil, v.err
	}
	read, err := p.readLog(log.ReadRequest{
		From: from, UpTo: p.log().Ends().Written, MaxBytes: maxBytes, MinOneBatch: true, Cursor: cursor,
	})
	if err != nil {
		return nil, p.readError(err)
	}
	return read, nil
}
