package partition

// Truncation of a history that a mirror's source has abandoned. Unlike the tail of a deposed leader, it was committed: it may have ended
// transactions, and compaction may have removed earlier records in its favour.

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// ErrCutTiered rejects a Cut that would change records in tiered storage.
var ErrCutTiered = errors.New("tiered storage has records of the abandoned history")

var errCompactedTail = errors.New("the replica was compacted with records that the leader has truncated; fetching it again")

// Compaction reports whether records of the log may have been compacted, and up to which offset this replica has done that.
func (m Mirror) Compaction() (compacted bool, end kafkaproto.Offset, err error) {
	ends := m.P.log().Ends()
	end, err = log.CleanedEnd(m.P.log(), ends.Local, ends.Written)
	return m.P.topic.Load().log.Compact || end > ends.Local, end, err
}

// PauseCompaction keeps the records as they are between a check and a Cut.
func (m Mirror) PauseCompaction() (resume func(), err error) {
	return (&log.Rollback{Log: m.P.log()}).PauseCompaction()
}

// TieredEnd returns the offset after the last record in tiered storage, or -1.
func (m Mirror) TieredEnd() kafkaproto.Offset { return tieredEnd(m.P.log()) }

// Cut removes the records from an offset on, committed ones too. Followers truncate at their next fetch. The caller appends nothing before the
// next leader epoch: a fetch that is under way may still report an earlier log end offset.
func (m Mirror) Cut(to kafkaproto.Offset) error {
	p, manager := m.P, m.P.manager
	rollback := log.Rollback{Log: p.log(), To: to}
	if to > p.log().Ends().Local {
		lowest, err := rollback.Prepare()
		if err != nil {
			return err
		}
		if lowest < m.TieredEnd() {
			return ErrCutTiered
		}
	}
	manager.applying.Lock()
	defer manager.applying.Unlock()
	part, ok := manager.image.Partition(p.id)
	if err := p.snapshot(m.Epoch).err; err != nil || !ok || !p.topic.Load().mirror {
		return errOver
	}
	p.retire(notLeader, leaderHint{manager.nodeID, m.Epoch})
	p.role.RLock()
	err := p.truncate(rollback)
	p.role.RUnlock()
	p.compactable.Store(0)
	p.lead(decidedOf(part))
	return err
}

// mayHaveOtherHistory reports whether a link or a restore has raised the leader epoch since the replica's last record. A replica that
// was offline can return after the topic has ceased to be a mirror.
func (f *following) mayHaveOtherHistory() bool {
	return f.p.topic.Load().mirror || f.metadataLeader.epoch-f.p.log().LastRecordEpoch() >= controller.MirrorEpochGap/2
}

// rollBack is Cut on a follower, within change. Each replica compacts by itself, so the leader's check does not cover this one.
func (f *following) rollBack(to kafkaproto.Offset) error {
	p := f.p
	rollback := log.Rollback{Log: p.log(), To: to}
	resume, err := rollback.PauseCompaction()
	if err != nil {
		return err
	}
	defer resume()
	p.compactable.Store(0)
	ends := p.log().Ends()
	cleaned, err := log.CleanedEnd(p.log(), ends.Local, ends.Written)
	switch {
	case err != nil:
		return err
	case to <= ends.Local:
		return f.truncate(to)
	case cleaned <= to:
	case f.inISR.Load():
		p.manager.suspects.refetches.LoadOrStore(p, &refetch{ends.Local, make(chan struct{})})
		p.manager.suspects.add(p, ends.Local)
		return errCompactedTail
	default:
		return f.truncate(ends.Local)
	}
	if _, err := rollback.Prepare(); err != nil {
		return err
	}
	f.update(func(r *replication.Follower) { r.Cutting(to) })
	return p.truncate(rollback)
}
