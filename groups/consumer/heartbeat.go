package consumer

import (
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// ConsumerHeartbeat takes a member one step further: what it says of itself, the group's epoch, the target assignment, and then what the member is to do
// to get there. Kafka: GroupMetadataManager.consumerGroupHeartbeat.
//
// Whatever can be wrong with the request is found before the first record is written.
func (g *Group) ConsumerHeartbeat(s *machine.Step, t machine.Ticket, in *Heartbeat) {
	if in.Epoch < 0 {
		answer, err := g.leave(s, in)
		s.Answer(t, answer, err)
		return
	}
	mb, err := g.validate(in)
	if err != nil {
		s.Answer(t, nil, err)
		return
	}
	if mb != nil && mb.id == in.MemberID && in.saysNothing(mb) && g.isQuiet(s.Now, mb) {
		g.extendSession(s, mb)
		s.Answer(t, mb.quiet, nil)
		return
	}
	if mb != nil && mb.id != in.MemberID {
		mb = g.replaceStatic(s, mb, in.MemberID)
	}
	var had holding
	if mb != nil {
		had = mb.assigned
	}
	mb, changed := g.update(s, mb, in)
	mb.join.Stop(s) // if it has spoken the classic protocol until now
	mb.sync.Stop(s)
	g.updateTarget(s)
	g.reconcile(s, mb, changed, in.Owned, in.TellsOwned)
	s.AllowParts()
	g.extendSession(s, mb)
	answer := &HeartbeatAnswer{MemberID: mb.id, Epoch: mb.epoch, Interval: g.times().HeartbeatInterval}
	mb.quiet = answer
	if in.Epoch == 0 || in.isFull() || !had.equal(mb.assigned) {
		with := *answer
		with.Assigned, with.IsAssigned = mb.assigned.partitions(), true
		answer = &with
	}
	s.Answer(t, answer, nil)
}

// isFull tells whether the member says everything, as it does after an error.
func (in *Heartbeat) isFull() bool {
	return in.RebalanceTimeout >= 0 && (in.Topics != nil || in.Pattern != nil) && in.TellsOwned
}

// saysNothing tells whether the member says no more than that it is there.
func (in *Heartbeat) saysNothing(mb *member) bool {
	return in.Epoch == mb.epoch && in.RebalanceTimeout < 0 && in.Topics == nil && in.Pattern == nil && in.Assignor == nil && in.Rack == nil &&
		!in.TellsOwned && in.ClientID == mb.clientID && in.ClientHost == mb.clientHost
}

// isQuiet tells whether a heartbeat of the member changes nothing.
func (g *Group) isQuiet(now time.Time, mb *member) bool {
	if due, _ := g.refreshDue(now, mb.pattern); due {
		return false
	}
	return mb.quiet != nil && mb.quiet.Interval == g.times().HeartbeatInterval && mb.classic == nil &&
		mb.isReconciledTo(g.targetEpoch) && g.epoch <= g.targetEpoch && g.topicsSeen == g.cluster.Topics.Version() && !g.hasPartitionMetadata
}

// update writes what the member says of itself, if that has changed, and raises the group's epoch where it changes the assignment. changed tells
// whether the member is subscribed to other topics. mb is nil for a new member.
func (g *Group) update(s *machine.Step, mb *member, in *Heartbeat) (_ *member, changed bool) {
	var old subscription
	if mb != nil {
		old = mb.subscription
	}
	assignor := g.preferredAssignor()
	next := in.applyTo(&old)
	if mb == nil || !next.equal(&old) {
		mb = g.writeSubscription(s, in.MemberID, next)
	}
	return mb, g.subscriptionChanged(s, &old, next, assignor, in.MayDescribe)
}

// subscriptionChanged does what follows from a member's new subscription.
func (g *Group) subscriptionChanged(s *machine.Step, old, next *subscription, assignor string, mayDescribe func(string) bool) bool {
	topicsDiffer, patternDiffers := !slices.Equal(old.topics, next.topics), old.pattern != next.pattern
	if p := g.patterns[old.pattern]; patternDiffers && p != nil && p.members <= 0 {
		g.deleteMatches(s, old.pattern)
	}
	found := g.refreshPattern(s, next.pattern, mayDescribe)
	if patternDiffers && !found {
		p := g.patterns[next.pattern]
		found = p == nil || p.matches != nil // an expression whose topics are known, or none
	}
	g.raiseEpoch(s, topicsDiffer || found || assignor != g.preferredAssignor())
	return topicsDiffer || patternDiffers
}

// applyTo returns the subscription that a member has after the request. It keeps nothing of the request's memory.
func (in *Heartbeat) applyTo(old *subscription) *subscription {
	next := *old
	next.classic = nil
	if in.InstanceID != nil {
		next.instance = cloneString(in.InstanceID)
	}
	if in.Rack != nil {
		next.rack = cloneString(in.Rack)
	}
	if in.RebalanceTimeout >= 0 {
		next.rebalanceTimeout = int32(in.RebalanceTimeout.Milliseconds())
	}
	if in.Assignor != nil {
		next.assignor = cloneString(in.Assignor)
	}
	if in.Topics != nil {
		next.topics = epochs.SortedNames(in.Topics)
	}
	if in.Pattern != nil {
		next.pattern = strings.Clone(*in.Pattern)
	}
	if in.ClientID != old.clientID {
		next.clientID = strings.Clone(in.ClientID)
	}
	if in.ClientHost != old.clientHost {
		next.clientHost = strings.Clone(in.ClientHost)
	}
	return &next
}

// raiseEpoch begins another epoch if the members are subscribed to other topics, or if the topics are not what they were.
func (g *Group) raiseEpoch(s *machine.Step, changed bool) {
	version := g.cluster.Topics.Version()
	if !changed && g.topicsSeen == version {
		return
	}
	g.topicsSeen = version
	if g.hasPartitionMetadata {
		s.Record(g.log.Tombstone(partitionMetadataKey))
		g.hasPartitionMetadata = false
	}
	if hash := g.topicsHash(); changed || hash != g.hash {
		g.writeEpoch(s, g.epoch+1, hash)
	}
}
