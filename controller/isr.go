package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// alterPartition applies the ISR changes that a leader proposes, like Kafka's ReplicationControlManager.alterPartition.
// Leaders shrink and expand the ISR as followers lag and catch up. The controller itself removes members only when a
// broker changes state (elect.go), reports corruption, or is reassigned away.
func (d *decision) alterPartition(c AlterPartition) ([]AlterPartitionResult, error) {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return nil, err
	}
	seen := map[kafkaproto.TopicPartition]bool{}
	results := make([]AlterPartitionResult, len(c.Partitions))
	for i, row := range c.Partitions {
		results[i].ID = row.ID
		t, p, err := d.validateAlterPartition(c.BrokerID, row)
		if err == nil && seen[row.ID] {
			err = kafkaproto.ErrInvalidRequest.With("The partition is named more than once.")
		}
		if err != nil {
			results[i].Err = err
			continue
		}
		seen[row.ID] = true
		if next := d.alterISR(t, p, row); next.Leader == p.Leader && next.LeaderEpoch == p.LeaderEpoch {
			results[i].Partition = next
		} else {
			results[i].Err = kafkaproto.ErrNewLeaderElected // a reassignment has completed; the leader learns the new state from the metadata
		}
	}
	d.steps.awaited = nil // the leader sends no other proposal before it has this reply
	return results, nil
}

// validateAlterPartition checks that a proposal comes from the current leader and is based on the current partition
// state (KIP-497, KIP-841, KIP-903). It corresponds to Kafka's validateAlterPartitionData. The partition epoch makes
// the change a compare-and-swap, so that a delayed proposal cannot undo a later change, such as the removal of a fenced
// broker.
func (d *decision) validateAlterPartition(leader int32, row AlterPartitionRow) (*Topic, *Partition, error) {
	t, ok := d.img.TopicByID(row.ID.Topic)
	if !ok {
		return nil, nil, kafkaproto.ErrUnknownTopicID
	}
	if row.ID.Partition < 0 || int(row.ID.Partition) >= len(t.Partitions) {
		return nil, nil, kafkaproto.ErrUnknownTopicOrPartition
	}
	p := t.Partitions[row.ID.Partition]
	switch {
	case row.LeaderEpoch > p.LeaderEpoch || row.PartitionEpoch > p.PartitionEpoch:
		return nil, nil, kafkaproto.ErrNotController // the leader has newer metadata, so a newer controller exists
	case row.LeaderEpoch < p.LeaderEpoch:
		return nil, nil, kafkaproto.ErrFencedLeaderEpoch
	case leader != p.Leader:
		return nil, nil, kafkaproto.ErrInvalidRequest
	case row.PartitionEpoch < p.PartitionEpoch:
		return nil, nil, kafkaproto.ErrInvalidUpdateVersion
	}
	if err := d.checkProtectors(p, row.Protectors); err != nil {
		return nil, nil, err
	}
	return t, p, d.checkISR(p, row.ISR)
}

// checkISR checks a proposed ISR. It must consist of distinct replicas and include the leader. Each member must also be
// eligible:
//
//   - Its broker is registered and active (KIP-841). The leader is exempt, because it keeps leading during a controlled
//     shutdown if no other replica can.
//   - Its broker epoch, if the leader knows it, is the current one (KIP-903). Otherwise the broker has restarted since
//     the fetch that showed it as caught up, and may have lost those records.
func (d *decision) checkISR(p *Partition, isr []ISRMember) error {
	hasLeader := false
	for i, m := range isr {
		isReplica := slices.Contains(p.Replicas, m.ID)
		duplicate := slices.ContainsFunc(isr[:i], func(o ISRMember) bool { return o.ID == m.ID })
		if !isReplica || duplicate {
			return kafkaproto.ErrInvalidRequest
		}
		hasLeader = hasLeader || m.ID == p.Leader
	}
	if !hasLeader {
		return kafkaproto.ErrInvalidRequest
	}
	for _, m := range isr {
		b, ok := d.img.Broker(m.ID)
		if !ok || !b.Active() && m.ID != p.Leader || m.Epoch != -1 && m.Epoch != b.Epoch {
			return kafkaproto.ErrIneligibleReplica
		}
	}
	return nil
}

// alterISR emits the partition with a validated ISR and the ELR that follows from it, and returns the new state. The
// change may complete a reassignment, and so move the leadership.
func (d *decision) alterISR(t *Topic, p *Partition, row AlterPartitionRow) *Partition {
	isr := make([]int32, len(row.ISR))
	for i, m := range row.ISR {
		isr[i] = m.ID
	}
	if slices.Equal(isr, p.ISR) && slices.Equal(row.Protectors, p.Protectors) {
		return p
	}
	n := *p
	n.ISR, n.ELR, n.LastKnownELR = isr, nil, nil
	if d.img.Features()[EligibleReplicas] > 0 {
		n.ISR, n.ELR, n.LastKnownELR = updateELR(p, isr, NoLeader, false, rulesOf(d.img, d.defaults, t).minISR)
	}
	n.replaceProtectors(row.Protectors)
	n.updateISRHistory(d.level) // a reassignment completes under the new minimum
	n.PartitionEpoch++
	next := d.maybeCompleteReassignment(t, &n)
	change := &PartitionChanged{Topic: t.ID, Partition: *next}
	d.emit(change)
	d.forgetLostProtectors(t.ID, p, next)
	return &change.Partition
}

// replicasCorrupted removes a broker from the leadership, ISR and ELR of the partitions in which it has lost records,
// provided that another active replica is in the ISR or ELR. It leaves a leaderless partition to the log reports, which
// describe corrupt and offline logs too.
//
// Each of these partitions gets a new leader epoch, even if its leader stays. The leader's record of that follower's
// position is no longer true, and a fetch request that was sent before the loss and is still in flight must not count.
func (d *decision) replicasCorrupted(c ReplicasCorrupted) error {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return err
	}
	e := d.election()
	e.leaving, e.mayLackRecords, e.leavingServes = c.BrokerID, true, true
	seen := map[kafkaproto.TopicPartition]bool{}
	for _, id := range c.Partitions {
		t, topicFound := d.img.TopicByID(id.Topic)
		p, partitionFound := d.img.Partition(id)
		otherActive := func(r int32) bool { return r != c.BrokerID && e.active(r) }
		if !topicFound || !partitionFound || seen[id] || !slices.Contains(p.Replicas, c.BrokerID) || !slices.ContainsFunc(p.ISR, otherActive) && !slices.ContainsFunc(p.ELR, otherActive) {
			continue
		}
		seen[id] = true
		if p.Leader == NoLeader {
			continue
		}
		if p.Leader == c.BrokerID {
			began := d.changeLeader(e, t, p, causeCorruption)
			if began {
				continue
			}
		}
		next := e.nextState(p, rulesOf(d.img, d.defaults, t))
		if next == nil && p.Leader != c.BrokerID {
			same := *p
			same.PartitionEpoch++
			next = &same
		}
		if next == nil {
			continue
		}
		if next.LeaderEpoch == p.LeaderEpoch {
			next.LeaderEpoch++
		}
		d.emit(&PartitionChanged{Topic: id.Topic, Partition: *next})
	}
	return nil
}
