package partition

// This file gives the consistency check access to a replica, and repairs a replica whose records have valid checksums
// but are wrong.

import (
	"context"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// Replica is a snapshot of a leader or follower replica.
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
	at := p.location.Load()
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil && v.err != errNotLeader {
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

// Refetch treats the records of a replica as corrupt from an offset: the replica leaves the ISR, truncates its log, and
// fetches the records from the leader again. Refetch returns after the truncation. It fails if the leader epoch is not
// the given one. If ctx ends first, for example because no other replica is in sync, the request is withdrawn.
func (m *Manager) Refetch(ctx context.Context, id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, from kafkaproto.Offset) error {
	if _, err := m.Replica(id, epoch); err != nil {
		return err
	}
	p, err := m.Partition(id)
	if err != nil {
		return err
	}
	r := &refetch{from, make(chan struct{})}
	if _, pending := m.corruption.refetches.LoadOrStore(p, r); pending {
		return kafkaproto.ErrReplicaNotAvailable.With("the replica is already being repaired")
	}
	m.corruption.add(p, from)
	select {
	case <-r.truncated:
		return nil
	case <-ctx.Done():
		m.corruption.refetches.CompareAndDelete(p, r)
		p.onLogUpdate() // a follower may be waiting to leave the ISR
		return kafkaproto.ErrRequestTimedOut.With("the replica could not leave the ISR and truncate its log")
	}
}

// firstCorrupt returns the offset from which a replica's records must be replaced, or false if there is none. The
// caller calls truncated after it has truncated the log.
func (s *corruptionChecker) firstCorrupt(p *Partition) (from kafkaproto.Offset, truncated func(), found bool) {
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
