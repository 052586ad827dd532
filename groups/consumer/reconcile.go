package consumer

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file implements reconciliation (KIP-848; Kafka: CurrentAssignmentBuilder). There is no group-wide barrier. The
// coordinator computes a target assignment, and each member converges on its part independently, by at most one
// transition per heartbeat. Members keep consuming the partitions that do not move.
//
// Three epochs are involved, with member epoch <= assignment epoch <= group epoch:
//
//   - The group epoch (membership.epoch) is the version of the assignor's input: members, subscriptions and topics.
//   - The assignment epoch (targetEpoch) is the group epoch for which the target assignment was computed.
//   - The member epoch (current.epoch) is the assignment epoch that the member has reached. The member sends it with
//     heartbeats and offset commits, so it also serves as a fencing token.
//
// A member is in one of three states (Kafka: MemberState):
//
//	stable      It owns exactly its target partitions for its member epoch.
//	unrevoked   It must revoke partitions. It keeps its epoch, and gets no new partitions, until it confirms that.
//	unreleased  It has reached the assignment epoch, but other members still own some of its target partitions.
//
// The invariant is that a partition never has two owners. Sending each member its target directly would violate it,
// because the new owner could start before the old one has stopped and committed. A partition therefore stays in
// membership.owners while it is pending revocation, and is free only after its owner has sent a heartbeat that omits
// it, or has been removed. A member that does not confirm within its rebalance timeout is removed, so it cannot block
// the others indefinitely.
//
// For example, A owns partitions 0 and 1 at epoch 5, and B joins:
//
//	Heartbeat               Effect                                  Response
//	B: epoch 0              group epoch 6; target is A {0}, B {1}   epoch 6, {}    B is unreleased
//	A: epoch 5              partition 1 is pending revocation       epoch 5, {0}   A is unrevoked
//	(A stops consuming partition 1, and commits its offset with epoch 5)
//	A: epoch 5, owns {0}    partition 1 is free                     epoch 6        A is stable
//	B: epoch 6              B owns partition 1                      epoch 6, {1}   B is stable
//
// If the target changes again in the meantime, a member first completes its pending revocation, and then moves straight
// to the latest target, skipping epochs.
//
// Every transition is written to the log, and the response is sent only after the record is committed. A new
// coordinator therefore continues the reconciliation where the old one stopped. epochs.Check handles lost responses,
// and member.mayCommit handles commits with an older epoch.

// isReconciledTo reports whether the member is stable at the given assignment epoch.
func (x *current) isReconciledTo(epoch int32) bool { return x.state == stable && x.epoch == epoch }

// reconcile moves a member one transition towards its target assignment. changed is set if the member's subscription
// has just changed; it then loses the partitions of unsubscribed topics immediately, without waiting for a new target.
// owned lists the partitions that the member reports, and is only valid if reportsOwned is set.
func (g *Group) reconcile(s *machine.Step, mb *member, changed bool, owned assign.Partitions, reportsOwned bool) {
	if !changed && mb.isReconciledTo(g.targetEpoch) {
		return
	}
	x := &reconciler{Group: g, mb: mb, owned: owned, reportsOwned: reportsOwned}
	next := x.next(changed)
	if next == nil || next.equal(&mb.current) {
		return
	}
	g.writeCurrent(s, mb, next)
	switch {
	case mb.classic != nil: // the JoinGroup and SyncGroup timeouts apply instead
	case next.state == unrevoked:
		g.extend(s, &mb.rebalance, rebalanceTimer, mb, mb.rebalanceTime())
	default:
		mb.rebalance.Stop(s)
	}
}

func (x *current) equal(y *current) bool {
	return x.epoch == y.epoch && x.previous == y.previous && x.state == y.state && x.assigned.equal(y.assigned) && x.revoking.equal(y.revoking)
}

// reconciler computes one transition of one member.
type reconciler struct {
	*Group
	mb           *member
	owned        assign.Partitions
	reportsOwned bool
}

// next returns the member's next state, or nil if it cannot advance. changed is as for reconcile.
func (x *reconciler) next(changed bool) *current {
	mb := x.mb
	switch mb.state {
	case stable:
		// The target is unchanged, so only a subscription change has led here.
		if mb.epoch == x.targetEpoch {
			return x.withoutUnsubscribed()
		}
	case unrevoked:
		// Until the member confirms its revocation, it can only lose further partitions.
		if x.owns(mb.revoking) {
			if changed {
				return x.withoutUnsubscribed()
			}
			return nil
		}
	case unreleased:
	default: // a state from a later Kafka version; checkEpoch has ensured that the member owns nothing
		return x.computeNextAssignment(x.targetEpoch)
	}
	return x.computeNextAssignment(mb.epoch)
}

// owns reports whether the member may still own any of the partitions. A heartbeat without owned partitions means that
// they are unchanged, so it does not confirm a revocation.
func (x *reconciler) owns(revoking assignment) bool {
	if !x.reportsOwned {
		return true
	}
	for _, t := range x.owned {
		of := revoking.of(t.Topic)
		if slices.ContainsFunc(t.Partitions, func(p int32) bool { return slices.Contains(of.partitions, p) }) {
			return true
		}
	}
	return false
}

// isSubscribed reports whether the topic exists and the member is subscribed to it.
func (x *reconciler) isSubscribed(id kafkaproto.TopicID) bool {
	topic, ok := x.cluster.Topics.TopicByID(id)
	if !ok {
		return false
	}
	_, named := slices.BinarySearch(x.mb.topics, topic.Name)
	return named || x.mb.pattern != "" && x.isMatch(x.mb.pattern, topic.Name)
}

// withoutUnsubscribed revokes the partitions of topics to which the member is no longer subscribed, without changing
// its epoch. It returns nil if there are none.
func (x *reconciler) withoutUnsubscribed() *current {
	mb := x.mb
	next := current{epoch: mb.epoch, previous: mb.previous, state: mb.state, revoking: mb.revoking}
	for _, t := range mb.assigned {
		if x.isSubscribed(t.topic) {
			next.assigned = append(next.assigned, t)
		} else {
			next.revoking = next.revoking.union(t)
		}
	}
	switch {
	case len(next.assigned) == len(mb.assigned):
		return nil
	case x.owns(next.revoking):
		next.state = unrevoked
	default:
		next.revoking = mb.revoking // the member has already released them
	}
	return &next
}

// union returns a copy of the assignment with the partitions of t added.
func (h assignment) union(t topicAssignment) assignment {
	i, ok := slices.BinarySearchFunc(h, t.topic, func(a topicAssignment, id kafkaproto.TopicID) int { return assign.Compare(a.topic, id) })
	if !ok {
		return slices.Insert(slices.Clone(h), i, t)
	}
	out := slices.Clone(h)
	out[i] = topicAssignment{topic: t.topic, partitions: slices.Concat(h[i].partitions, t.partitions), epochs: slices.Concat(h[i].epochs, t.epochs)}
	out[i : i+1].sort()
	return out
}

// computeNextAssignment compares the member's assignment with its target. If the member must revoke partitions that it
// may still own, it becomes unrevoked at the given epoch. Otherwise it advances to the assignment epoch and receives
// its free target partitions; it is unreleased if some are not free yet.
func (x *reconciler) computeNextAssignment(epoch int32) *current {
	d := x.difference()
	if len(d.revoking) > 0 && x.owns(d.revoking) {
		return &current{epoch: epoch, previous: x.mb.previousEpochAt(epoch), state: unrevoked, assigned: d.kept, revoking: d.revoking}
	}
	next := &current{epoch: x.targetEpoch, previous: x.mb.previousEpochAt(x.targetEpoch), state: stable, assigned: d.all}
	if d.hasUnreleased {
		next.state = unreleased
	}
	return next
}

// previousEpochAt returns the value of previous once the member is at the given epoch. It is kept if the epoch does not
// change, so that a member that missed the response with its current epoch is not fenced.
func (x *current) previousEpochAt(epoch int32) int32 {
	if epoch == x.epoch {
		return x.previous
	}
	return x.epoch
}

// difference is the result of comparing a member's assignment with its target.
type difference struct {
	kept          assignment // assigned, and in the target
	all           assignment // kept, plus the free partitions of the target
	revoking      assignment // assigned, but not in the target
	hasUnreleased bool       // other members own partitions of the target
}

// difference merges the member's assignment with its target, both of which are sorted by topic. Target partitions of
// unsubscribed or deleted topics are ignored.
func (x *reconciler) difference() (d difference) {
	assigned, target := x.mb.assigned, x.mb.target
	for len(assigned) > 0 || len(target) > 0 {
		var owned topicAssignment
		var targetPartitions []int32
		order := 0
		switch {
		case len(assigned) == 0:
			order = 1
		case len(target) == 0:
			order = -1
		default:
			order = assign.Compare(assigned[0].topic, target[0].Topic)
		}
		if order <= 0 {
			owned, assigned = assigned[0], assigned[1:]
		}
		if order >= 0 {
			owned.topic, targetPartitions, target = target[0].Topic, target[0].Partitions, target[1:]
		}
		if !x.isSubscribed(owned.topic) {
			targetPartitions = nil
		}
		d.addTopic(x, owned, targetPartitions)
	}
	return d
}

// addTopic classifies the partitions of one topic. Kept partitions retain the epoch in which they were assigned, and
// new ones get the assignment epoch.
func (d *difference) addTopic(x *reconciler, owned topicAssignment, targetPartitions []int32) {
	kept, all, revoking := topicAssignment{topic: owned.topic}, topicAssignment{topic: owned.topic}, topicAssignment{topic: owned.topic}
	i := 0
	for _, p := range targetPartitions {
		for ; i < len(owned.partitions) && owned.partitions[i] < p; i++ {
			revoking.add(owned.partitions[i], owned.epochs[i])
		}
		switch {
		case i < len(owned.partitions) && owned.partitions[i] == p:
			kept.add(p, owned.epochs[i])
			all.add(p, owned.epochs[i])
			i++
		case x.isFree(owned.topic, p, x.mb):
			all.add(p, x.targetEpoch)
		default:
			d.hasUnreleased = true
		}
	}
	for ; i < len(owned.partitions); i++ {
		revoking.add(owned.partitions[i], owned.epochs[i])
	}
	d.kept, d.all, d.revoking = d.kept.with(kept), d.all.with(all), d.revoking.with(revoking)
}
