package partition

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/ackclaim"
	"github.com/streambus/streambus/partition/internal/cleanup"
)

// Status is a snapshot of a partition, for metrics and admin requests.
type Status struct {
	HighWatermark kafkaproto.Offset
	LastStable    kafkaproto.Offset
	Start         kafkaproto.Offset // log start offset
	End           kafkaproto.Offset // next offset to be assigned
	Written       kafkaproto.Offset // the position in the file
	Flushed       kafkaproto.Offset // the flushed position
	Leader        int32             // -1: none
	LeaderEpoch   kafkaproto.LeaderEpoch
	Leading       bool  // this node is the leader
	Err           error // the error for requests that need the leader; nil while this node leads
}

// Status returns the state of the partition.
func (p *Partition) Status() Status {
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	positions, _ := p.log().Positions()
	ends := p.log().Ends()
	return Status{
		HighWatermark: v.high, LastStable: p.lastStable(v.high), Start: ends.Start, End: ends.Next,
		Written: kafkaproto.Offset(positions.InFile), Flushed: kafkaproto.Offset(positions.Durable),
		Leader: v.metadataLeader.id, LeaderEpoch: v.metadataLeader.epoch,
		Leading: v.err == nil, Err: v.err,
	}
}

// Bounds holds the range of offsets that consumers can read, and the ISR size that acks=all writes require.
type Bounds struct {
	Start, HighWatermark kafkaproto.Offset
	End                  kafkaproto.Offset // log end offset
	MinInSync            minisr.Setting    // of the topic
	Delayed              bool              // the topic has a delivery delay
	Waiting              int64             // offsets below HighWatermark that are not due yet
	CatchingUp           bool              // the high watermark of this new leader may still be below its predecessor's (KIP-207)
	Offline              bool              // the replica has failed, and all other fields are zero
}

// Bounds returns the bounds of a partition. ok is false if this node does not lead it. b is zero if this node
// has no replica of it, and only a leader has Waiting.
func (m *Manager) Bounds(id kafkaproto.TopicPartition) (b Bounds, ok bool) {
	p, err := m.Partition(id)
	if err == nil {
		err = p.Dir().Failed()
	}
	if err != nil {
		return Bounds{Offline: errors.Is(err, kafkaproto.ErrKafkaStorageError)}, false
	}
	v := p.snapshot(kafkaproto.NoLeaderEpoch)
	ends := p.log().Ends()
	b = Bounds{Start: ends.Start, End: ends.Next, HighWatermark: v.high, MinInSync: p.topic.Load().rules.MinInSync, Delayed: p.Gate.Delayed()}
	if v.err != nil {
		return b, false // finding the due offset would read the log
	}
	due, _ := p.Gate.due(v.high) // as in DeliveryGate.Waiting
	b.Waiting = int64(v.high - due.offset)
	b.CatchingUp = !v.caughtUp
	return b, true
}

// newPartition returns a partition with its log. It neither leads nor follows yet.
func (m *Manager) newPartition(id kafkaproto.TopicPartition, at logLocation, t *topicSettings) *Partition {
	ends := at.log.Ends()
	p := &Partition{
		id: id, manager: m, unavailable: errNotLeader, logStart: ends.Start,
		// Records that the log has lost below its checkpointed high watermark are in tiered storage, or were corrupt.
		lastHighWatermark: min(at.log.HighWatermark(), ends.Written),
		metadataLeader:    leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch},
		writtenEnd:        ends.Written, claim: ackclaim.New(id, ends.Written, m.claims.note.hadAtStart(id)),
	}
	p.verifications.p = p
	p.Gate.p, p.Work.p = p, p
	p.Holds.Init(&m.holds, func() cleanup.Replica {
		t := p.topic.Load()
		return cleanup.Replica{Log: p.log(), Internal: t.log.Internal, Compact: t.log.Compact, Mirror: t.mirror}
	})
	p.mayLackTombstones.Store(m.corruption.uncleanStart && ends.Start < ends.Written)
	p.location.Store(&at)
	p.topic.Store(t)
	at.log.SetListener(p.onLogUpdate)
	return p
}
