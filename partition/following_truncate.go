package partition

// How a follower truncates the part of its log that diverges from the leader's. After a clean election that part was never committed.
// After an unclean election or the failover of a mirror it was, so it may have ended transactions, and compaction may have removed
// earlier records in its favour. The follower cannot tell these cases apart, and treats them alike.

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

var (
	errCompactedTail     = errors.New("the replica was compacted with records that the leader has truncated; fetching it again")
	errTieredTransaction = errors.New("a transaction whose marker the leader has truncated may begin in tiered storage; fetching the replica again")
)

// cut executes DoTruncate and DoReset.
func (f *following) cut(now time.Time, a replication.Action) {
	p := f.p
	switch ends := p.log().Ends(); {
	case a.To < ends.Local && a.Do == replication.DoReset:
		p.manager.replaceLog(f, a.To)
		return
	case a.To < ends.Local && a.To >= ends.Start: // in tiered storage
		p.manager.replaceLog(f, 0) // a log that began at a.To would lack the records below, and their open transactions
		return
	}
	var err error
	if a.Do == replication.DoTruncate {
		err = f.truncateDiverged(a.To)
	} else {
		err = f.change(func() error {
			if err := f.truncateAll(); err != nil {
				return err
			}
			return p.log().AdvanceStart(a.To)
		})
	}
	switch {
	case errors.Is(err, errTieredTransaction):
		f.report(err)
		p.manager.replaceLog(f, 0) // the new log adopts the state at the leader's local log start offset
	case err != nil:
		f.failed(now, err)
	default:
		local := p.localLog()
		f.update(func(r *replication.Follower) { r.Truncated(local) })
	}
}

// truncateDiverged truncates the log at the offset from which it differs from the leader's.
func (f *following) truncateDiverged(to kafkaproto.Offset) error {
	p := f.p
	truncation, err := f.planTruncation(to)
	if err != nil {
		return err
	}
	if reopensTiered(p.log(), to, truncation) && !f.inISR.Load() {
		return errTieredTransaction
	}
	return f.change(func() error {
		// Compaction stays below the high watermark, so the truncation after a clean election need not wait for it.
		if t := p.topic.Load(); t.mirror || t.log.Compact && to < p.log().HighWatermark() {
			resume, err := p.log().PauseCompaction()
			if err != nil {
				return err
			}
			defer resume()
		}
		p.compactable.Store(0)
		// Each replica compacts by itself, so the leader may still have the records that this one has dropped.
		switch compacted, err := truncation.RemovesCompacted(); {
		case err != nil:
			return err
		case !compacted:
			return f.truncate(to, truncation)
		case f.inISR.Load():
			start := p.log().Ends().Local
			p.manager.suspects.refetches.LoadOrStore(p, &refetch{start, make(chan struct{})})
			p.manager.suspects.add(p, start)
			return errCompactedTail
		}
		return f.truncateAll()
	})
}

// reopensTiered reports whether a truncation may reopen a transaction that begins in tiered storage. The replica cannot know the leader's
// state of it: a leader that has the first batch keeps it open, but one that continued at the end of tiered storage has it decided and
// will never write a marker. Only decided transactions are uploaded, so a clean election reopens none of them.
func reopensTiered(l *log.Log, to kafkaproto.Offset, truncation *log.Truncation) bool {
	ends := l.Ends()
	if to == ends.Local { // no local record remains, so the plan has looked for no transaction
		return ends.Start < to && to < ends.Written
	}
	return truncation.NeedsTieredRecords() || truncation.FirstReopened() < min(to, tieredEnd(l))
}

// planTruncation may read much of the log. Call it outside of change, which holds up the next leader epoch.
func (f *following) planTruncation(to kafkaproto.Offset) (*log.Truncation, error) {
	return f.p.log().PlanTruncation(to, func() error {
		if !f.current() || f.p.manager.ctx.Err() != nil {
			return errOver
		}
		return nil
	})
}

// truncateAll removes all local records, within change. Its plan reads nothing.
func (f *following) truncateAll() error {
	start := f.p.log().Ends().Local
	truncation, err := f.planTruncation(start)
	if err != nil {
		return err
	}
	return f.truncate(start, truncation)
}

// truncate applies a truncation at to, within change. It lowers the high watermark first, so that none above the log's end is reported.
func (f *following) truncate(to kafkaproto.Offset, truncation *log.Truncation) error {
	f.update(func(r *replication.Follower) { r.Cutting(to) })
	return f.p.truncate(truncation)
}
