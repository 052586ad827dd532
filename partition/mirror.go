package partition

// A mirror is a topic whose leaders copy the batches of another cluster, as followers do (package link). Its batches keep their offsets and leader
// epochs, so a leader of a mirror notes no epoch of its own in the log. Its followers work as all followers do.

import (
	"math"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// ErrMirror refuses a write to a mirror.
var ErrMirror = kafkaproto.ErrNotLeaderOrFollower.With("the topic is a mirror")

// ErrMirrorExplained is ErrMirror for a client that would try again in vain.
var ErrMirrorExplained = kafkaproto.ErrPolicyViolation.With("the topic is a mirror and is read-only: write to the source, or see `streambus link --help`")

// refuseMirror refuses records in such a way that their producer's later ones can't pass them if the topic takes writes again.
func refuseMirror(l *log.Log, records []byte) error {
	l.Refused(records)
	return ErrMirror
}

// withOrigin returns the settings for a topic with that origin.
func (t *topic) withOrigin(o *controller.Origin) *topic {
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

// beginEpoch tells the log of a new leader epoch, and returns its ends. role is locked.
func (p *Partition) beginEpoch(epoch kafkaproto.LeaderEpoch) log.Ends {
	t, ends := p.topic.Load(), p.log().Ends()
	if latest, _ := p.log().LatestEpoch(); latest < epoch && !t.mirror {
		p.log().AssignEpoch(epoch, ends.Next)
	}
	if t.promotedAt == 0 {
		return ends
	}
	p.abortCopied(epoch, t.promotedAt)
	return p.log().Ends()
}

// abortCopied aborts the transactions that were open when a mirror was promoted. Every later leader looks for them, because the markers of the first
// one may not have reached it. So if the disk takes no marker now, the next epoch tries again.
func (p *Partition) abortCopied(epoch, promotedAt kafkaproto.LeaderEpoch) {
	l := p.log()
	if l.Truncate(math.MaxInt64) != nil { // cuts nothing, and waits until all appends are written
		return
	}
	now := kafkaproto.Timestamp(p.manager.now().UnixMilli())
	for _, open := range openTransactions(l) {
		if p.epochAt(open.TxnStart) >= promotedAt {
			continue
		}
		m := Marker{ProducerID: open.ID, ProducerEpoch: open.Epoch, CoordinatorEpoch: max(open.CoordinatorEpoch, 0)}
		if _, err := l.Append(log.Append{Data: m.Batch(now), Epoch: epoch, Now: now, Origin: log.OriginCoordinator, Done: func(error) {}}); err != nil {
			p.manager.retrying("link_abort_transactions", err, p.logAttrs()...)
			return
		}
	}
}

func openTransactions(l *log.Log) (open []log.ProducerState) {
	if _, some := l.FirstUnstable(); !some {
		return nil
	}
	for _, producer := range l.Producers() {
		if producer.TxnStart >= 0 {
			open = append(open, producer)
		}
	}
	return open
}

// Mirror is a partition that this node leads in one epoch, as a link sees it. One goroutine at a time may change it.
type Mirror struct {
	P     *Partition
	Epoch kafkaproto.LeaderEpoch
}

// MirrorEnds say what the log of a mirror has.
type MirrorEnds struct {
	Start, Local, High, Next kafkaproto.Offset      // Local is the first offset on this disk
	LastEpoch                kafkaproto.LeaderEpoch // of the last record, -1: there is none
}

// Ends returns the ends.
func (m Mirror) Ends() (MirrorEnds, error) {
	v, ends := m.P.snapshot(m.Epoch), m.P.log().Ends()
	return MirrorEnds{Start: ends.Start, Local: ends.Local, High: max(v.high, ends.Start), Next: ends.Next, LastEpoch: m.P.log().LastRecordEpoch()}, v.err
}

// FinalEnds is Ends after the appends that began before the topic became a mirror.
func (m Mirror) FinalEnds() (MirrorEnds, error) {
	m.P.role.Lock()
	defer m.P.role.Unlock()
	return m.Ends()
}

// OpenTransactions returns the producers that have one.
func (m Mirror) OpenTransactions() []log.ProducerState { return openTransactions(m.P.log()) }

// Aborted returns the aborted transactions with records between two offsets.
func (m Mirror) Aborted(from, to kafkaproto.Offset) ([]log.AbortedTxn, error) {
	return m.P.log().Aborted(from, to)
}

// change calls do while the partition stays a mirror that this node leads in the epoch.
func (m Mirror) change(do func(*log.Log) error) error {
	m.P.role.RLock()
	defer m.P.role.RUnlock()
	if err := m.P.admit(replication.AcksLeader, m.Epoch); err != nil {
		return err
	}
	if !m.P.topic.Load().mirror {
		return errOver
	}
	return do(m.P.log())
}

// Append appends what the source has answered to a fetch at an offset, and returns when it is written. last is its last whole batch, nil if it has none.
// An empty log goes on where the first batch begins.
func (m Mirror) Append(records []byte, fetched kafkaproto.Offset) (last kafkaproto.Batch, err error) {
	if records, err = usable(records, replication.Fetch{Offset: fetched, CurrentEpoch: m.Epoch - 1}); err != nil || len(records) == 0 {
		return nil, err
	}
	for rest := records; len(rest) > 0; {
		last, rest, _ = kafkaproto.NextBatch(rest) // usable has checked them
	}
	written := make(chan error, 1)
	err = m.change(func(l *log.Log) error {
		if ends := l.Ends(); ends.Start == ends.Next {
			if err := l.AdvanceStart(min(fetched, kafkaproto.Batch(records).BaseOffset())); err != nil {
				return err
			}
		}
		done, err := l.Append(log.Append{Data: records, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }})
		if err == nil {
			m.P.topic.Load().traffic.appended(done.First, done.Last+1, len(records))
		}
		return err
	})
	if err != nil {
		return last, err
	}
	return last, <-written
}

// AdvanceStart moves the log start offset up.
func (m Mirror) AdvanceStart(to kafkaproto.Offset) error {
	return m.change(func(l *log.Log) error { return l.FollowStart(to) })
}

// CommonEnd returns from where on the log is not the source's, which has answered a fetch with a diverging epoch.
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
