package consumer

import (
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// ConsumerHeartbeat handles a ConsumerGroupHeartbeat. Kafka: GroupMetadataManager.consumerGroupHeartbeat. It has three
// stages, each of which may write records:
//
//  1. update stores the member's subscription, and bumps the group epoch if the assignor's input has changed.
//  2. updateTarget computes a new target assignment if the group epoch is ahead of the assignment epoch.
//  3. reconcile moves this member towards its target.
//
// Records take effect as they are written and cannot be rolled back, so all validation comes first. A heartbeat that
// changes nothing skips the stages, and gets a cached response. The response includes the assignment only if it has
// changed, or if the member is joining or has sent a full request.
func (g *Group) ConsumerHeartbeat(s *machine.Step, t machine.Ticket, in *Heartbeat) {
	if in.Epoch < 0 {
		resp, err := g.leave(s, in)
		s.Reply(t, resp, err)
		return
	}
	mb, err := g.validate(in)
	if err != nil {
		s.Reply(t, nil, err)
		return
	}
	if mb != nil && mb.id == in.MemberID && in.isKeepAlive(mb) && g.isSteady(s.Now, mb) {
		g.extendSession(s, mb)
		s.Reply(t, mb.cachedResponse, nil)
		return
	}
	if mb != nil && mb.id != in.MemberID {
		mb = g.replaceStatic(s, mb, in.MemberID)
	}
	var previous assignment
	if mb != nil {
		previous = mb.assigned
	}
	mb, changed := g.update(s, mb, in)
	mb.join.Stop(s) // in case it used the classic protocol until now
	mb.sync.Stop(s)
	g.updateTarget(s)
	g.reconcile(s, mb, changed, in.Owned, in.TellsOwned)
	s.AllowParts()
	g.extendSession(s, mb)
	resp := &HeartbeatResponse{MemberID: mb.id, Epoch: mb.epoch, Interval: g.times().HeartbeatInterval}
	mb.cachedResponse = resp
	if in.Epoch == 0 || in.isFull() || !previous.equal(mb.assigned) {
		withAssignment := *resp
		withAssignment.Assigned, withAssignment.IsAssigned = mb.assigned.partitions(), true
		resp = &withAssignment
	}
	s.Reply(t, resp, nil)
}

// isFull reports whether the request has all fields set, as clients send it after an error or a timeout.
func (in *Heartbeat) isFull() bool {
	return in.RebalanceTimeout >= 0 && (in.Topics != nil || in.Pattern != nil) && in.TellsOwned
}

// isKeepAlive reports whether the request has the member's current epoch and no new information.
func (in *Heartbeat) isKeepAlive(mb *member) bool {
	return in.Epoch == mb.epoch && in.RebalanceTimeout < 0 && in.Topics == nil && in.Pattern == nil && in.Assignor == nil && in.Rack == nil &&
		!in.TellsOwned && in.ClientID == mb.clientID && in.ClientHost == mb.clientHost
}

// isSteady reports whether a keep-alive heartbeat of the member would change nothing, so that its cached response is
// valid.
func (g *Group) isSteady(now time.Time, mb *member) bool {
	if due, _ := g.refreshDue(now, mb.pattern); due {
		return false
	}
	return mb.cachedResponse != nil && mb.cachedResponse.Interval == g.times().HeartbeatInterval && mb.classic == nil &&
		mb.isReconciledTo(g.targetEpoch) && g.epoch <= g.targetEpoch && g.topicsVersion == g.cluster.Topics.Version() && !g.hasPartitionMetadata
}

// update writes the member's subscription if the request changes it, and bumps the group epoch if that affects the
// assignment. mb is nil for a new member. changed reports whether the member's topics or pattern have changed.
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

// subscriptionChanged resolves the member's pattern, and bumps the group epoch if necessary. assignor is the group's
// preferred assignor before the change. It reports whether the member's topics or pattern have changed.
func (g *Group) subscriptionChanged(s *machine.Step, old, next *subscription, assignor string, mayDescribe func(string) bool) bool {
	topicsDiffer, patternDiffers := !slices.Equal(old.topics, next.topics), old.pattern != next.pattern
	if p := g.patterns[old.pattern]; patternDiffers && p != nil && p.members <= 0 {
		g.deleteMatches(s, old.pattern)
	}
	found := g.refreshPattern(s, next.pattern, mayDescribe)
	if patternDiffers && !found {
		p := g.patterns[next.pattern]
		found = p == nil || p.matches != nil // no pattern, or one that is already resolved
	}
	g.maybeBumpEpoch(s, topicsDiffer || found || assignor != g.preferredAssignor())
	return topicsDiffer || patternDiffers
}

// applyTo returns the member's subscription after the request. It does not retain the request's memory.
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

// maybeBumpEpoch increments the group epoch if changed is set, or if the metadata hash of the subscribed topics has
// changed.
func (g *Group) maybeBumpEpoch(s *machine.Step, changed bool) {
	version := g.cluster.Topics.Version()
	if !changed && g.topicsVersion == version {
		return
	}
	g.topicsVersion = version
	if g.hasPartitionMetadata {
		s.Record(g.log.Tombstone(partitionMetadataKey))
		g.hasPartitionMetadata = false
	}
	if hash := g.topicsHash(); changed || hash != g.hash {
		g.writeEpoch(s, g.epoch+1, hash)
	}
}
