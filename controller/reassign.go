package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// AlterReassignments moves partitions to other brokers (KIP-455): Kafka's AlterPartitionReassignments. Answered with
// []ReassignmentAnswer, one for each of Partitions in order. Error as a whole: POLICY_VIOLATION if that would be more than 10,000 changes.
//
// A move is two events. The first sets Replicas to the brokers that were asked for, followed by those that go. The second comes when
// the new replicas are in sync (Partition.settled): it takes those that go out of Replicas and ISR. A move that needs no new copy is
// one event.
type AlterReassignments struct {
	Partitions []Reassignment
	// KeepFactor refuses to change the number of replicas (KIP-860).
	KeepFactor bool
}

// Reassignment asks for the replicas of one partition, the preferred leader first. Nil Replicas cancel the move that goes on. Errors:
// UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR, NO_REASSIGNMENT_IN_PROGRESS.
type Reassignment struct {
	Topic     string
	Partition kafkaproto.PartitionID
	Replicas  []int32
}

// ReassignmentAnswer says why a partition does not move, if it does not.
type ReassignmentAnswer struct{ Err error }

func (AlterReassignments) command() {}

func (d *decision) alterReassignments(c AlterReassignments) ([]ReassignmentAnswer, error) {
	answers := make([]ReassignmentAnswer, len(c.Partitions))
	seen := map[kafkaproto.TopicPartition]bool{}
	for i, r := range c.Partitions {
		t, ok := d.img.Topic(r.Topic)
		switch {
		case !ok:
			answers[i].Err = kafkaproto.ErrUnknownTopicOrPartition.With("Unable to find a topic named %s.", r.Topic)
			continue
		case r.Partition < 0 || int(r.Partition) >= len(t.Partitions):
			answers[i].Err = kafkaproto.ErrUnknownTopicOrPartition.With("Unable to find partition %s:%d.", r.Topic, r.Partition)
			continue
		}
		id := kafkaproto.TopicPartition{Topic: t.ID, Partition: r.Partition}
		if seen[id] {
			answers[i].Err = kafkaproto.ErrInvalidRequest.With("The partition is named more than once.")
			continue
		}
		seen[id] = true
		if r.Replicas == nil {
			answers[i].Err = d.cancelReassignment(t, t.Partitions[r.Partition])
		} else {
			answers[i].Err = d.reassign(t, t.Partitions[r.Partition], r.Replicas, c.KeepFactor)
		}
	}
	if len(d.events) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	return answers, nil
}

// Moving returns true while replicas of the partition are being moved.
func (p *Partition) Moving() bool { return len(p.Adding)+len(p.Removing) > 0 }

// Targets are the replicas that the partition is to have: all but those that go.
func (p *Partition) Targets() []int32 { return minus(p.Replicas, p.Removing) }

func (d *decision) reassign(t *Topic, p *Partition, to []int32, keepFactor bool) error {
	now := p.Targets()
	if slices.Equal(now, to) {
		return nil
	}
	for i, id := range to {
		if _, ok := d.img.Broker(id); !ok {
			return kafkaproto.ErrInvalidReplicaAssignment.With("The manual partition assignment includes broker %d, but no such broker is registered.", id)
		}
		if !slices.Contains(p.Replicas, id) && d.img.Cordoned(id) {
			return errCordoned(id)
		}
		if slices.Contains(to[:i], id) {
			return kafkaproto.ErrInvalidReplicaAssignment.With("The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if len(to) == 0 {
		return kafkaproto.ErrInvalidReplicaAssignment.With("The manual partition assignment includes an empty replica list.")
	}
	if keepFactor && len(to) != len(now) {
		return kafkaproto.ErrInvalidReplicationFactor.With("The replication factor is changed from %d to %d", len(now), len(to))
	}
	n := *p
	n.Removing = minus(p.Replicas, to)
	n.Replicas = append(slices.Clone(to), n.Removing...)
	// Adding keeps what an earlier move has added, so that to cancel this one leaves the replicas from before the first.
	n.Adding = minus(n.Replicas, minus(p.Replicas, p.Adding))
	n.PartitionEpoch++
	d.emit(&PartitionChanged{Topic: t.ID, Partition: *d.settled(t, &n)})
	return nil
}

// cancelReassignment takes out the replicas that the move has added.
func (d *decision) cancelReassignment(t *Topic, p *Partition) error {
	if !p.Moving() {
		return kafkaproto.ErrNoReassignmentInProgress
	}
	n := p.reduced(minus(p.Replicas, p.Adding), d.img.Active)
	if n.Leader == NoLeader {
		e := d.election()
		rules := rulesOf(d.img, d.defaults, t)
		if next := e.changed(n, rules); next != nil {
			n = next
		}
		electionFollows := rules.unclean && slices.ContainsFunc(n.Replicas, e.active) // once the replicas have reported their logs
		nobody := len(n.ISR)+len(n.ELR)+len(n.LastKnownELR) == 0
		if n.Leader == NoLeader && !electionFollows && (nobody || p.Leader != NoLeader) {
			return kafkaproto.ErrInvalidReplicaAssignment.With("The reassignment can't be cancelled: only replicas that it has added are in sync.")
		}
	}
	n.PartitionEpoch = p.PartitionEpoch + 1
	d.emit(&PartitionChanged{Topic: t.ID, Partition: *n})
	return nil
}

func (d *decision) settled(t *Topic, p *Partition) *Partition {
	if !p.Moving() {
		return p
	}
	return p.settled(d.img.Active, rulesOf(d.img, d.defaults, t).minISR)
}

// settled returns the partition as it is when its move has ended, or the partition itself if it is not time for that, or nothing moves.
// All replicas that are added must be in the ISR. If the partition is to have fewer replicas than before, all that stay must be:
// otherwise the move could remove the copies that are in sync and leave those that lag. Other than in Kafka, a move also waits while its
// end would leave fewer than min.insync.replicas in sync: acknowledged records would be on fewer brokers than promised, and producers
// would be refused.
func (p *Partition) settled(active func(int32) bool, minISR int) *Partition {
	if !p.Moving() {
		return p
	}
	targets, before := p.Targets(), len(p.Replicas)-len(p.Adding)
	for _, r := range targets {
		if (len(targets) < before || slices.Contains(p.Adding, r)) && !slices.Contains(p.ISR, r) {
			return p
		}
	}
	if n := p.reduced(targets, active); n.Leader != NoLeader && len(n.ISR) >= min(len(p.ISR), len(targets), minISR) {
		return n
	}
	return p
}

// reduced returns the partition with only some of its replicas, and no move. If the leader goes, another member of the ISR leads. The
// leader epoch rises with each replica that goes, as in Kafka: what that replica still fetches must not count.
func (p *Partition) reduced(to []int32, active func(int32) bool) *Partition {
	n := *p
	n.Replicas, n.Adding, n.Removing = to, nil, nil
	goes := func(r int32) bool { return !slices.Contains(to, r) }
	n.ISR, n.ELR, n.LastKnownELR = removeIf(p.ISR, goes), removeIf(p.ELR, goes), removeIf(p.LastKnownELR, goes)
	if len(to) < len(p.Replicas) {
		n.LeaderEpoch++
	}
	if n.Leader != NoLeader && goes(n.Leader) {
		n.Leader = NoLeader
		if i := slices.IndexFunc(to, func(r int32) bool { return slices.Contains(n.ISR, r) && active(r) }); i >= 0 {
			n.Leader = to[i]
		}
	}
	return &n
}

// minus is list without the members of others.
func minus(list, others []int32) []int32 {
	return removeIf(list, func(r int32) bool { return slices.Contains(others, r) })
}

// removeIf is a copy of list without what goes, nil if nothing is left.
func removeIf(list []int32, goes func(int32) bool) []int32 {
	var out []int32
	for _, r := range list {
		if !goes(r) {
			out = append(out, r)
		}
	}
	return out
}
