package partition

// A mirror is a topic whose leaders copy the batches of another cluster, as followers do (package link). The batches
// keep their offsets and leader epochs, so the leader of a mirror does not record its own epoch in the log. Its
// followers are ordinary followers.

import (
	"math"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// ErrMirror rejects a write to a mirror. Its code is retriable.
var ErrMirror = kafkaproto.ErrNotLeaderOrFollower.With("the topic is a mirror")

// ErrMirrorExplained is the non-retriable form of ErrMirror, for a client whose retries could not succeed.
var ErrMirrorExplained = kafkaproto.ErrPolicyViolation.With("the topic is a mirror and is read-only: write to the source, or see `streambus link --help`")

// errLinkBack is retriable, so producers continue if the return is cancelled.
var errLinkBack error = kafkaproto.ErrNotEnoughReplicas.With("the cluster rejects writes because of streambus link back")

// withOrigin returns the settings adjusted to the topic's origin, which records whether it is a mirror and when it was
// promoted.
func (t *topicSettings) withOrigin(o *controller.Origin) *topicSettings {
	if o == nil || t.mirror == (o.Link != "") && t.promotedAt == o.PromotedAt {
		return t
	}
	next := *t
	next.mirror, next.promotedAt = o.Link != "", o.PromotedAt
	// A mirror follows the source's log start offset. Its own retention would use a stale config, and delete records that the source keeps.
	// Local retention of a tiered mirror loses nothing, so it continues.
	next.log.SuspendRetention = next.mirror && !next.log.Tiered
	return &next
}

// abortCopied aborts the transactions that were open when a mirror was promoted. Every later leader repeats the search,
// because the markers of the first one may not have been replicated to it. So if a marker cannot be written now, the
// next epoch retries.
func (p *Partition) abortCopied(epoch, promotedAt kafkaproto.LeaderEpoch) {
	l := p.log()
	if l.Truncate(math.MaxInt64) != nil { // truncates nothing, but waits until all appends are written
		return
	}
	now := kafkaproto.Timestamp(p.manager.now().UnixMilli())
	for _, open := range openTransactions(l) {
		if p.epochAt(open.TxnStart) >= promotedAt {
			continue
		}
		m := Marker{ProducerID: open.ID, ProducerEpoch: open.Epoch, CoordinatorEpoch: max(open.CoordinatorEpoch, 0)}
		if _, err := l.Append(log.Append{Data: m.Batch(now), Epoch: epoch, Now: now, Origin: log.OriginCoordinator, Done: func(error) {}}); err != nil {
			p.manager.reportRetry("link_abort_transactions", err, p.logAttrs()...)
			return
		}
	}
}

func openTransactions(l *log.Log) (open []log.ProducerState) {
	if _, _, some := l.FirstUnstable(); !some {
		return nil
	}
	for _, producer := range l.Producers() {
		if producer.TxnStart >= 0 {
			open = append(open, producer)
		}
	}
	return open
}

// Mirror is a link's handle on a partition that this node leads in one epoch. Only one goroutine at a time may modify
// the partition through it.
type Mirror struct {
	P     *Partition
	Epoch kafkaproto.LeaderEpoch
}

// MirrorEnds holds the offsets of a mirror's log.
type MirrorEnds struct {
	Start, Local, High, Next kafkaproto.Offset      // Local is the local log start offset
	Stable                   kafkaproto.Offset      // the last stable offset
	LastEpoch                kafkaproto.LeaderEpoch // the epoch of the last record, or -1
}

// Ends returns the offsets of the log. It fails unless this node leads in m.Epoch.
func (m Mirror) Ends() (MirrorEnds, error) {
	v, ends := m.P.snapshot(m.Epoch), m.P.log().Ends()
	high := max(v.high, ends.Start)
	return MirrorEnds{
		Start: ends.Start, Local: ends.Local, High: high, Next: ends.Next, Stable: max(m.P.log().LastStable(high), ends.Start), LastEpoch: m.P.log().LastRecordEpoch(),
	}, v.err
}

// FinalEnds is like Ends, but first waits for the appends that began before the topic became a mirror.
func (m Mirror) FinalEnds() (MirrorEnds, error) {
	m.P.roleMu.Lock()
	defer m.P.roleMu.Unlock()
	return m.Ends()
}

// OpenTransactions returns the producers that have an open transaction.
func (m Mirror) OpenTransactions() []log.ProducerState { return openTransactions(m.P.log()) }

// Aborted returns the aborted transactions with records between two offsets.
func (m Mirror) Aborted(from, to kafkaproto.Offset) ([]log.AbortedTxn, error) {
	return m.P.log().Aborted(from, to)
}

// mutateLog calls do if the partition is a mirror that this node leads in m.Epoch, and prevents a change of role
// meanwhile.
func (m Mirror) mutateLog(do func(*log.Log) error) error {
	m.P.roleMu.RLock()
	defer m.P.roleMu.RUnlock()
	if err := m.P.admit(write{fromMirror, replication.AcksLeader, m.Epoch}); err != nil {
		return err
	}
	return do(m.P.log())
}

// Append appends the records that the source returned for a fetch at the offset fetched, and returns when they are
// written. last is their last whole batch, or nil if there is none. An empty log first advances its start offset to the
// first batch. A diskless mirror uploads the records, and appends references to them.
func (m Mirror) Append(records []byte, fetched kafkaproto.Offset) (last kafkaproto.Batch, err error) {
	if records, err = appendableBatches(records, replication.Fetch{Offset: fetched, CurrentEpoch: m.Epoch - 1}); err != nil || len(records) == 0 {
		return nil, err
	}
	for remaining := records; len(remaining) > 0; {
		last, remaining, _ = kafkaproto.NextBatch(remaining) // appendableBatches has verified them
		if last.IsReference() {
			return nil, errSourceReference
		}
	}
	kafkaproto.ClearPackedMarks(records)
	size := len(records)
	if m.P.Diskless() {
		if records, err = m.upload(records); err != nil {
			return nil, err
		}
	}
	written := make(chan error, 1)
	err = m.mutateLog(func(l *log.Log) error {
		if m.P.Diskless() {
			if err := m.P.manager.diskless.Admit(records); err != nil {
				return err
			}
		}
		if ends := l.Ends(); ends.Start == ends.Next {
			if err := l.AdvanceStart(min(fetched, kafkaproto.Batch(records).BaseOffset())); err != nil {
				return err
			}
		}
		m.P.unvalidated.Store(true)
		done, err := l.Append(log.Append{Data: records, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }})
		if err == nil {
			m.P.topic.Load().traffic.appended(done.First, done.Last+1, size)
		}
		return err
	})
	if err != nil {
		return last, err
	}
	return last, <-written
}

// errSourceReference rejects a fetched reference, which could point to another topic's records in this cluster's WAL objects.
var errSourceReference = kafkaproto.ErrCorruptMessage.With("the source returned a batch with an invalid compression type")

// upload returns references to the batches once the object store has them.
func (m Mirror) upload(batches []byte) (references []byte, err error) {
	manager := m.P.manager
	if manager.diskless == nil {
		return nil, errNoDisklessStore
	}
	uploaded := make(chan error, 1)
	manager.diskless.AddFor(manager.ctx, m.P.id, batches, 0, func(result []byte, err error) {
		references = result
		uploaded <- err
	})
	err = <-uploaded
	return references, err
}

// AdvanceStart advances the log start offset.
func (m Mirror) AdvanceStart(to kafkaproto.Offset) error {
	return m.mutateLog(func(l *log.Log) error { return l.FollowStart(to) })
}

// CommonEnd returns the offset from which the log differs from the source's, given the diverging epoch in the source's
// fetch response.
func (m Mirror) CommonEnd(source replication.EpochEnd) kafkaproto.Offset {
	ends := m.P.log().Ends()
	to, _ := replication.Truncation(source, m.P.endOfEpoch(source.Epoch), ends.Next, ends.Next)
	return to
}

// RecentTransactions returns the first local offset that was written within a margin before the last transaction, or the log end offset.
func (m Mirror) RecentTransactions(margin time.Duration) (kafkaproto.Offset, error) {
	l := m.P.log()
	end := l.Ends().Written
	last := kafkaproto.NoTimestamp
	for _, producer := range l.Producers() {
		if producer.CoordinatorEpoch >= 0 {
			last = max(last, producer.LastTimestamp)
		}
	}
	if last < 0 {
		return end, nil
	}
	found, ok, err := l.FindTimestamp(max(0, last-kafkaproto.Timestamp(margin.Milliseconds())), end)
	if !ok {
		return end, err
	}
	return found.Offset, err
}
