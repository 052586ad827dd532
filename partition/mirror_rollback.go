package partition

// Truncation of a history that a mirror's source has abandoned. Unlike the tail of a deposed leader, it was committed: it may have ended
// transactions, and compaction may have removed earlier records in its favour.

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

// ErrCutTiered rejects a Cut that would change records in tiered storage.
var ErrCutTiered = errors.New("tiered storage has records of the abandoned history")

// Compaction reports whether records of the log may have been compacted, and up to which offset this replica has done that.
func (m Mirror) Compaction() (compacted bool, end kafkaproto.Offset, err error) {
	ends := m.P.log().Ends()
	end, err = m.P.log().CleanedEnd(ends.Local, ends.Written)
	return m.P.topic.Load().log.Compact || end > ends.Local, end, err
}

// PauseCompaction keeps the records as they are between a check and a Cut.
func (m Mirror) PauseCompaction() (resume func(), err error) {
	return m.P.log().PauseCompaction()
}

// TieredEnd returns the offset after the last record in tiered storage, or -1.
func (m Mirror) TieredEnd() kafkaproto.Offset { return tieredEnd(m.P.log()) }

// Cut removes the records from an offset on, committed ones too. Followers truncate at their next fetch. The caller appends nothing before the
// next leader epoch: a fetch that is under way may still report an earlier log end offset.
func (m Mirror) Cut(to kafkaproto.Offset) error {
	p, manager := m.P, m.P.manager
	truncation, err := p.log().PlanTruncation(to, manager.ctx.Err)
	if err != nil {
		return err
	}
	if to > p.log().Ends().Local && truncation.Lowest() < m.TieredEnd() {
		return ErrCutTiered
	}
	manager.applying.Lock()
	defer manager.applying.Unlock()
	part, ok := manager.image.Partition(p.id)
	if err := p.snapshot(m.Epoch).err; err != nil || !ok || !p.topic.Load().mirror {
		return errOver
	}
	p.retire(notLeader, leaderHint{manager.nodeID, m.Epoch})
	p.role.RLock()
	err = p.truncate(truncation)
	p.role.RUnlock()
	p.compactable.Store(0)
	p.lead(decidedOf(part))
	return err
}
