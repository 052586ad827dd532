package leader

import (
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// getOrLoad returns the share partition for the current leader epoch. If there is none, it creates one and starts
// loading its state. It returns an error if this node does not lead the partition.
func (l *Leader) getOrLoad(k shares.Key, part *partition.Partition) (*sharePartition, error) {
	epoch, err := part.Epoch()
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	old := l.partitions[k]
	if old != nil && old.part == part && old.continuesIn(epoch) {
		l.mu.Unlock()
		return old, nil
	}
	sp := &sharePartition{l: l, key: k, part: part}
	sp.leaderEpoch.Store(int32(epoch))
	if l.partitions == nil {
		l.partitions = map[shares.Key]*sharePartition{}
	}
	l.partitions[k] = sp
	l.mu.Unlock()
	if old != nil {
		old.mu.Lock()
		old.close(kafkaproto.ErrNotLeaderOrFollower, 0)
	}
	l.State.Ask(k, shares.Read{Key: k, LeaderEpoch: int32(epoch)}, func(value any, err error) {
		go sp.loaded(value, err) // this callback may run on a storage engine goroutine
	})
	return sp, nil
}

// loaded initializes the share partition from the state that the share coordinator returned.
func (sp *sharePartition) loaded(value any, err error) {
	o := sp.l.Options(sp.key.Group)
	state, _ := value.(shares.State)
	needsReset := state.Start == kafkaproto.NoOffset
	if err = toClientError(err); err == nil && needsReset {
		state.Start, err = sp.resetOffset(o.Begin)
	}
	sp.mu.Lock()
	if err != nil {
		sp.close(err, errorBackoff)
		return
	}
	sp.d, sp.stateEpoch = delivery.New(o.Options, &state), state.StateEpoch
	now, paused := pause.Read(sp.l.Clock)
	sp.processPauses = paused
	sp.d.Resume(now, sp.takeIdle())
	if needsReset {
		sp.d.StoreStart()
	}
	sp.unlock(true)
}

// resetOffset resolves share.auto.offset.reset to a start offset.
func (sp *sharePartition) resetOffset(b Begin) (kafkaproto.Offset, error) {
	find := func(timestamp int64) (kafkaproto.Offset, error) {
		r, err := sp.part.ListOffset(partition.ListRequest{Timestamp: timestamp, CurrentLeaderEpoch: sp.epoch()})
		return r.Offset, err
	}
	switch {
	case b.Earliest:
		return find(partition.EarliestTimestamp)
	case b.Ago > 0:
		if at, err := find(sp.l.Clock.Now().Add(-b.Ago).UnixMilli()); err != nil || at >= 0 {
			return at, err
		}
	}
	return find(partition.LatestTimestamp)
}
