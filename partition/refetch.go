package partition

// Access to a replica for the consistency check, and the repair of a replica whose records are intact on disk but wrong.

import (
	"context"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// Replica is a leader or follower at one moment.
type Replica struct {
	Log           *log.Log // only for reading
	Dir           string
	HighWatermark kafkaproto.Offset
	LastStable    kafkaproto.Offset
	Compact       bool // cleanup.policy includes compact
}

// Replica returns this node's replica of a partition. It fails unless the replica leads or follows in the given leader epoch.
func (m *Manager) Replica(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) (Replica, error) {
	p, err := m.Partition(id)
	if err != nil {
		return Replica{}, err
	}
	at := p.at.Load()
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil && v.err != notLeader {
		return Replica{}, v.err
	}
	if err := replication.CheckEpoch(epoch, v.metadataLeader.epoch); err != nil {
		return Replica{}, err
	}
	return Replica{Log: at.log, Dir: at.dir.Path, HighWatermark: v.high, LastStable: p.lastStable(v.high), Compact: p.topic.Load().log.Compact}, nil
}

// refetch is a pending call of Refetch.
type refetch struct {
	from      kafkaproto.Offset
	truncated chan struct{}
}

// Refetch treats the records of a replica as corrupt from an offset on: the replica leaves the ISR, truncates its log and fetches them
// from the leader. Refetch returns after the truncation. It fails if the leader epoch is not the given one. If ctx ends first, for example
// because no other replica is in sync, the request is withdrawn.
func (m *Manager) Refetch(ctx context.Context, id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset) error {
	if _, err := m.Replica(id, epoch); err != nil {
		return err
	}
	p, err := m.Partition(id)
	if err != nil {
		return err
	}
	r := &refetch{from, make(chan struct{})}
	if _, pending := m.suspects.refetches.LoadOrStore(p, r); pending {
		return kafkaproto.ErrReplicaNotAvailable.With("the replica is already being repaired")
	}
	m.suspects.add(p, from)
	select {
	case <-r.truncated:
		return nil
	case <-ctx.Done():
		m.suspects.refetches.CompareAndDelete(p, r)
		p.logMoved() // a follower may be waiting to leave the ISR
		return kafkaproto.ErrRequestTimedOut.With("the replica could not leave the ISR and truncate its log")
	}
}

// firstDamaged returns the offset from which a replica's log must be replaced, or false. Call truncated once that is done.
func (s *suspects) firstDamaged(p *Partition) (from kafkaproto.Offset, truncated func(), found bool) {
	from, found = p.log().FirstHole()
	pending, ok := s.refetches.Load(p)
	if !ok {
		return from, func() {}, found
	}
	r := pending.(*refetch)
	if !found || r.from < from {
		from = max(r.from, p.log().Ends().Local)
	}
	return from, func() {
		if s.refetches.CompareAndDelete(p, r) {
			close(r.truncated)
		}
	}, true
}
