package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// AlterReassignments is Kafka's AlterPartitionReassignments request (KIP-455). The result is []ReassignmentResult, in
// the order of Partitions. The whole command fails with POLICY_VIOLATION if it would make more than 10,000 changes.
//
// A reassignment takes two events. The first sets Replicas to the target replicas, followed by those to be removed. The
// second follows when the new replicas are in sync (Partition.reassigned), and drops the removed ones
// from Replicas and the ISR. A reassignment that can complete immediately takes one event.
type AlterReassignments struct {
	Partitions []Reassignment
	// KeepFactor rejects a change of the replication factor (KIP-860).
	KeepFactor bool
}

// Reassignment specifies the target replicas of one partition, with the preferred leader first. If Replicas is nil, it
// cancels the reassignment in progress.
//
// Errors: UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR,
// NO_REASSIGNMENT_IN_PROGRESS, POLICY_VIOLATION.
type Reassignment struct {
	Topic     string
	Partition kafkaproto.PartitionID
	Replicas  []int32
}

// ReassignmentResult is the result for one partition.
type ReassignmentResult struct{ Err error }

func (AlterReassignments) command() {}

func (d *decision) alterReassignments(c AlterReassignments) ([]ReassignmentResult, error) {
	results := make([]ReassignmentResult, len(c.Partitions))
	seen := map[kafkaproto.TopicPartition]bool{}
	var resized []string // IDs of growing topics whose replication factor the operator has now chosen
	for i, r := range c.Partitions {
		t, ok := d.img.Topic(r.Topic)
		switch {
		case !ok:
			results[i].Err = kafkaproto.ErrUnknownTopicOrPartition.With("Unable to find a topic named %s.", r.Topic)
			continue
		case r.Partition < 0 || int(r.Partition) >= len(t.Partitions):
			results[i].Err = kafkaproto.ErrUnknownTopicOrPartition.With("Unable to find partition %s:%d.", r.Topic, r.Partition)
			continue
		}
		id := kafkaproto.TopicPartition{Topic: t.ID, Partition: r.Partition}
		if seen[id] {
			results[i].Err = kafkaproto.ErrInvalidRequest.With("The partition is named more than once.")
			continue
		}
		seen[id] = true
		if r.Replicas == nil {
			results[i].Err = d.cancelReassignment(t, t.Partitions[r.Partition])
		} else {
			results[i].Err = d.reassign(t, t.Partitions[r.Partition], r.Replicas, c.KeepFactor)
			if results[i].Err == nil && d.img.Growing(t) && d.choosesFactor(t.Partitions[r.Partition], r.Replicas) {
				resized = append(resized, t.ID.String())
			}
		}
	}
	if max(len(d.events), len(d.steps.awaited)) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	slices.Sort(resized)
	for _, topic := range slices.Compact(resized) {
		d.emit(growingField.remove(topic))
	}
	return results, nil
}

// choosesFactor reports whether a reassignment changes the number of replicas, other than by taking some back from drained brokers.
func (d *decision) choosesFactor(p *Partition, to []int32) bool {
	current := p.Targets()
	if len(to) >= len(current) {
		return len(to) > len(current)
	}
	drained := d.img.DrainedBrokers()
	return len(to) < len(removeIf(current, func(r int32) bool { return drained[r] }))
}

// Moving reports whether a reassignment is in progress.
func (p *Partition) Moving() bool { return len(p.Adding)+len(p.Removing) > 0 }

// Targets returns the replicas that the partition will have after its reassignment: all except those in Removing.
func (p *Partition) Targets() []int32 { return minus(p.Replicas, p.Removing) }

func (d *decision) reassign(t *Topic, p *Partition, to []int32, keepFactor bool) error {
	current := p.Targets()
	if slices.Equal(current, to) {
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
	if keepFactor && len(to) != len(current) {
		return kafkaproto.ErrInvalidReplicationFactor.With("The replication factor is changed from %d to %d", len(current), len(to))
	}
	if err := d.policyOf(t).checkReplicas(t.Name, len(current), len(to)); err != nil {
		return err
	}
	n := *p
	n.Removing = minus(p.Replicas, to)
	n.assignReplicas(slices.Concat(to, n.Removing))
	// Adding keeps the replicas that an earlier, unfinished reassignment has added, so that a cancellation restores the
	// original replicas.
	n.Adding = minus(n.Replicas, minus(p.Replicas, p.Adding))
	n.PartitionEpoch++
	d.emit(&PartitionChanged{Topic: t.ID, Partition: *d.maybeCompleteReassignment(t, &n)})
	return nil
}

// cancelReassignment removes the replicas that the reassignment has added. It fails if that would take the partition
// offline or leave it without a candidate, unless an unclean election will follow.
func (d *decision) cancelReassignment(t *Topic, p *Partition) error {
	if !p.Moving() {
		return kafkaproto.ErrNoReassignmentInProgress
	}
	n := p.withReplicas(minus(p.Replicas, p.Adding), d.img.Active)
	if n.Leader != p.Leader || n.Leader == NoLeader {
		e := d.sharedElection()
		rules := rulesOf(d.img, d.defaults, t)
		if len(e.successors(p, rules, causeCancellation)) > 0 {
			return d.requestChange(e, t, p, causeCancellation, func(after *Partition) error {
				if after.Moving() || slices.Contains(after.Replicas, p.Leader) {
					return errOriginalsBehind
				}
				return nil
			})
		}
		if next := e.nextState(n, rules); next != nil {
			n = next
		}
		electionFollows := rules.unclean && slices.ContainsFunc(n.Replicas, e.active) // once the replicas have reported their logs
		noCandidate := len(n.ISR)+len(n.ELR)+len(n.LastKnownELR) == 0
		if n.Leader == NoLeader && !electionFollows && (noCandidate || p.Leader != NoLeader) {
			return kafkaproto.ErrInvalidReplicaAssignment.With("The reassignment can't be cancelled: only replicas that it has added are in sync.")
		}
	}
	n.PartitionEpoch = p.PartitionEpoch + 1
	d.emit(&PartitionChanged{Topic: t.ID, Partition: *n})
	return nil
}

var errOriginalsBehind = kafkaproto.ErrInvalidReplicaAssignment.With(
	"The reassignment can't be cancelled now: a replica that it has added leads, and the others have not caught up with it.")

// maybeCompleteReassignment returns the partition with its reassignment completed, or p itself if that must continue or waits for a handover.
func (d *decision) maybeCompleteReassignment(t *Topic, p *Partition) *Partition {
	if !p.Moving() {
		return p
	}
	done := p.reassigned(d.img.Active, rulesOf(d.img, d.defaults, t).minISR)
	if done != nil && done.Leader != p.Leader {
		done, _ = d.replaceLeader(d.sharedElection(), t, p, causeReassignment)
	}
	if done == nil {
		return p
	}
	done.PartitionEpoch = p.PartitionEpoch // the caller's change and the completion are one event
	return done
}

// reassigned returns the partition with its reassignment completed, or nil if there is none or it must continue. It corresponds to
// maybeCompleteReassignment in Kafka's PartitionReassignmentReplicas. A reassignment completes when:
//
//   - All added replicas are in the ISR.
//   - If it lowers the replication factor, all target replicas are in the ISR. Otherwise it could remove the replicas
//     that are in sync and keep those that lag.
//   - It removes no protector (protectors.go).
//   - The partition has a leader afterwards.
//   - Completing it does not shrink the ISR below min.insync.replicas (capped at the number of target replicas).
//     Acknowledged records would be on fewer brokers than promised, and produce requests would be rejected. Kafka does
//     not have this condition.
func (p *Partition) reassigned(active func(int32) bool, minISR minisr.Setting) *Partition {
	if !p.Moving() || p.removesProtector() {
		return nil
	}
	targets, before := p.Targets(), len(p.Replicas)-len(p.Adding)
	for _, r := range targets {
		if (len(targets) < before || slices.Contains(p.Adding, r)) && !slices.Contains(p.ISR, r) {
			return nil
		}
	}
	if n := p.withReplicas(targets, active); n.Leader != NoLeader && len(n.ISR) >= min(len(p.ISR), len(targets), p.MinISR(minISR)) {
		return n
	}
	return nil
}

// withReplicas returns the partition with only the given subset of its replicas, and no reassignment. If the leader is
// removed, another active member of the ISR leads, if there is one. As in Kafka, removing a replica bumps the leader
// epoch, so that its remaining fetch requests do not count.
func (p *Partition) withReplicas(to []int32, active func(int32) bool) *Partition {
	n := *p
	n.Replicas, n.Adding, n.Removing = to, nil, nil
	removed := func(r int32) bool { return !slices.Contains(to, r) }
	n.ISR, n.ELR, n.LastKnownELR = removeIf(p.ISR, removed), removeIf(p.ELR, removed), removeIf(p.LastKnownELR, removed)
	n.Protectors = removeIf(p.Protectors, removed) // an added replica may have won a log comparison
	if len(to) < len(p.Replicas) {
		n.LeaderEpoch++
	}
	if n.Leader != NoLeader && removed(n.Leader) {
		n.Leader = NoLeader
		if i := slices.IndexFunc(to, func(r int32) bool { return slices.Contains(n.ISR, r) && active(r) }); i >= 0 {
			n.Leader = to[i]
		}
	}
	return &n
}

// minus returns a copy of list without the elements of others.
func minus(list, others []int32) []int32 {
	return removeIf(list, func(r int32) bool { return slices.Contains(others, r) })
}

// removeIf returns a copy of list without the elements for which remove is true, or nil if none is left.
func removeIf(list []int32, remove func(int32) bool) []int32 {
	var out []int32
	for _, r := range list {
		if !remove(r) {
			out = append(out, r)
		}
	}
	return out
}
