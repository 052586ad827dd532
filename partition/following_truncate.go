package partition

// This file truncates the part of a follower's log that diverges from the leader's. replication.Truncation computes the
// offset, and has an example.
//
// After a clean election, the removed records were never committed. After an unclean election or the failover of a
// mirror, they may have been. They may then have ended transactions, and compaction may have removed earlier records
// that they superseded. The follower cannot distinguish these cases, so it always checks for both effects.

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

var (
	errCompactedTail     = errors.New("the replica was compacted with records that the leader has truncated; fetching it again")
	errTieredTransaction = errors.New("a transaction whose marker the leader has truncated may begin in tiered storage; fetching the replica again")
)

// applyTruncation executes DoTruncate or DoReset. It replaces the log if the target offset is below the local log start
// offset.
func (f *followerState) applyTruncation(now time.Time, a replication.Action) {
	p := f.p
	allowed := f.mayTruncate(a)
	switch ends := p.log().Ends(); {
	case !allowed:
		f.update(func(r *replication.Follower) { r.Failed(now) })
		return
	case a.To < ends.Local && a.Do == replication.DoReset:
		p.manager.replaceLog(f, a.To)
		return
	case a.To < ends.Local && a.To >= ends.Start: // the target is in tiered storage
		p.manager.replaceLog(f, 0) // a log that started at a.To would lack the earlier records and their open transactions
		return
	}
	var err error
	if a.Do == replication.DoTruncate {
		err = f.truncateDiverged(a.To)
	} else {
		err = f.mutateLog(func() error {
			if err := f.truncateAll(); err != nil {
				return err
			}
			return p.log().AdvanceStart(a.To)
		})
	}
	switch {
	case errors.Is(err, errTieredTransaction):
		f.reportError(err)
		p.manager.replaceLog(f, 0) // the new log adopts the state at the leader's local log start offset
	case err != nil:
		f.backOff(now, err)
	default:
		local := p.localLog()
		f.update(func(r *replication.Follower) { r.Truncated(local) })
	}
}

// truncateDiverged truncates the log at the offset from which it differs from the leader's. In two cases, that would
// not restore the leader's state, and the replica must be fetched again from the start:
//
//   - The truncation may reopen a transaction that begins in tiered storage (reopensTiered).
//   - Compaction has used the removed records. For example, key k has values at offsets 5 and 20, and this replica has
//     compacted offset 5 away. After a truncation to 15 it would have no value for k, while the leader may still have
//     offset 5.
//
// A member of the ISR must not discard committed records. So in the first case it only truncates, and in the second it
// leaves the ISR first.
func (f *followerState) truncateDiverged(to kafkaproto.Offset) error {
	p := f.p
	truncation, err := f.planTruncation(to)
	if err != nil {
		return err
	}
	if reopensTiered(p.log(), to, truncation) && !f.inISR.Load() {
		return errTieredTransaction
	}
	return f.mutateLog(func() error {
		// Compaction stays below the high watermark, so the truncation after a clean election need not pause it.
		if t := p.topic.Load(); t.mirror || t.log.Compact && to < p.log().HighWatermark() {
			resume, err := p.log().PauseCompaction()
			if err != nil {
				return err
			}
			defer resume()
		}
		p.Holds.RevokeGrant()
		// Each replica compacts independently, so the leader may still have the records that this one has dropped.
		switch compacted, err := truncation.RemovesCompacted(); {
		case err != nil:
			return err
		case !compacted:
			return f.truncate(to, truncation)
		case f.inISR.Load():
			// Treat the whole log as corrupt, as Manager.Refetch does: the replica leaves the ISR, and
			// followerState.start then empties the log.
			start := p.log().Ends().Local
			p.manager.corruption.refetches.LoadOrStore(p, &refetch{start, make(chan struct{})})
			p.manager.corruption.add(p, start)
			return errCompactedTail
		}
		return f.truncateAll()
	})
}

// reopensTiered reports whether a truncation may reopen a transaction that begins in tiered storage. The replica cannot
// know the state of that transaction on the leader. A leader that has its first batch keeps it open. But a leader that
// resumed at the end of tiered storage considers it decided, and will never write a marker. Only decided transactions
// are uploaded, so a clean election never reopens one.
func reopensTiered(l *log.Log, to kafkaproto.Offset, truncation *log.Truncation) bool {
	ends := l.Ends()
	if to == ends.Local { // no local record remains, so the plan has not searched for transactions
		return ends.Start < to && to < ends.Written
	}
	return truncation.NeedsTieredRecords() || truncation.FirstReopened() < min(to, tieredEnd(l))
}

// planTruncation prepares a truncation, and may read much of the log. Call it outside mutateLog, which blocks the next
// leader epoch.
func (f *followerState) planTruncation(to kafkaproto.Offset) (*log.Truncation, error) {
	return f.p.log().PlanTruncation(to, func() error {
		if !f.isCurrent() || f.p.manager.ctx.Err() != nil {
			return errEpochChanged
		}
		return nil
	})
}

// truncateAll removes all local records. It must run within mutateLog, which is acceptable because its plan reads
// nothing.
func (f *followerState) truncateAll() error {
	start := f.p.log().Ends().Local
	truncation, err := f.planTruncation(start)
	if err != nil {
		return err
	}
	return f.truncate(start, truncation)
}

// truncate applies a truncation to the offset to. It must run within mutateLog. It lowers the high watermark first, so
// that no reader sees one above the log end offset.
func (f *followerState) truncate(to kafkaproto.Offset, truncation *log.Truncation) error {
	f.update(func(r *replication.Follower) { r.Cutting(to) })
	return f.p.truncate(truncation)
}

// truncate truncates the partition's log, and the copy if it is being moved.
func (p *Partition) truncate(t *log.Truncation) error {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.Gate.reset()
	}()
	if err := t.Apply(p.log()); err != nil {
		return err
	}
	if v := p.moving(); v != nil {
		end := p.log().Ends().Next
		v.mu.Lock()
		if v.truncateTo < 0 || end < v.truncateTo {
			v.truncateTo = end
		}
		v.mu.Unlock()
		signalOne(v.moved)
	}
	return nil
}
