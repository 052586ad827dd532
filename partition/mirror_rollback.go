package partition

// This file truncates a history that a mirror's source has abandoned. Unlike the tail of a deposed leader, that history
// was committed: it may have ended transactions, and compaction may have removed earlier records that it superseded.

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

// ErrCutTiered rejects a Cut that would change records in tiered storage.
var ErrCutTiered = errors.New("tiered storage has records of the abandoned history")

// Compaction reports whether records of the log may have been compacted, and the offset up to which this replica has
// compacted them.
func (m Mirror) Compaction() (compacted bool, end kafkaproto.Offset, err error) {
	ends := m.P.log().Ends()
	end, err = m.P.log().CleanedEnd(ends.Local, ends.Written)
	return m.P.topic.Load().log.Compact || end > ends.Local, end, err
}

// PauseCompaction keeps the records unchanged between a check and a call of Cut.
func (m Mirror) PauseCompaction() (resume func(), err error) {
	return m.P.log().PauseCompaction()
}

// TieredEnd returns the offset after the last record in tiered storage, or -1.
func (m Mirror) TieredEnd() kafkaproto.Offset { return tieredEnd(m.P.log()) }

// Cut truncates the log to an offset, even if that removes committed records. Followers truncate at their next fetch.
// The caller must not append before the next leader epoch, because a fetch in flight may still report a log end offset
// from before the truncation.
func (m Mirror) Cut(to kafkaproto.Offset) error {
	p, manager := m.P, m.P.manager
	truncation, err := p.log().PlanTruncation(to, manager.ctx.Err)
	if err != nil {
		return err
	}
	if to > p.log().Ends().Local && truncation.Lowest() < m.TieredEnd() {
		return ErrCutTiered
	}
	manager.applyMu.Lock()
	defer manager.applyMu.Unlock()
	part, ok := manager.image.Load().Partition(p.id)
	if err := p.snapshot(m.Epoch).err; err != nil || !ok || !p.topic.Load().mirror {
		return errEpochChanged
	}
	p.stopServing(errNotLeader, leaderHint{manager.nodeID, m.Epoch})
	p.roleMu.RLock()
	err = p.truncate(truncation)
	p.roleMu.RUnlock()
	p.Holds.RevokeGrant()
	p.becomeLeader(decidedOf(part))
	return err
}
