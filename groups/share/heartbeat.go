package share

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// ShareHeartbeat handles a ShareGroupHeartbeat. It stores the member's subscription, starts the initialization of new
// share partitions, computes a target assignment if one is due, and responds with the member's assignment. The response
// to a joining member may be delayed: see joinDelay. Kafka: GroupMetadataManager.shareGroupHeartbeat.
func (g *Group) ShareHeartbeat(s *machine.Step, t machine.Ticket, in *Heartbeat) {
	if in.Epoch == epochs.Left {
		resp, err := g.leave(s, in)
		s.Reply(t, resp, err)
		return
	}
	mb, err := g.validate(in)
	if err != nil {
		s.Reply(t, nil, err)
		return
	}
	if mb != nil && in.isKeepAlive(mb) && g.isSteady(mb) {
		g.extendSession(s, mb)
		s.Reply(t, mb.cachedResponse, nil)
		return
	}
	var old subscription
	w := delayedHeartbeat{requestID: t, id: in.MemberID, wantsAssignment: in.Epoch == 0 || in.Topics != nil}
	if mb != nil {
		old, w.previous = mb.subscription, mb.assigned
	}
	next := in.applyTo(&old)
	if mb == nil || !next.equal(&old) {
		mb = g.writeSubscription(s, in.MemberID, next)
	}
	g.maybeBumpEpoch(s, !slices.Equal(old.topics, next.topics) || g.targetEpoch >= g.epoch && g.hasUnassigned())
	g.extendSession(s, mb)
	g.initialize(s)
	if delay := g.joinDelay(s, mb); in.Epoch == 0 && delay > 0 {
		w.deadline = s.Now.Add(delay)
		g.waiting = append(g.waiting, w)
		g.setWakeTimer(s)
		return
	}
	g.completeHeartbeat(s, mb, w)
}

// completeHeartbeat updates the target assignment, reconciles the member, and responds to its heartbeat.
func (g *Group) completeHeartbeat(s *machine.Step, mb *member, w delayedHeartbeat) {
	g.updateTarget(s)
	g.reconcile(s, mb)
	s.AllowParts()
	g.settled = !g.hasUnassigned() && len(g.toInitialize()) == 0
	resp := &HeartbeatResponse{MemberID: mb.id, Epoch: mb.epoch, Interval: g.times().HeartbeatInterval}
	mb.cachedResponse = resp
	if w.wantsAssignment || !w.previous.Equal(mb.assigned) {
		withAssignment := *resp
		withAssignment.Assigned, withAssignment.IsAssigned = mb.assigned, true
		resp = &withAssignment
	}
	s.Reply(w.requestID, resp, nil)
}

// isKeepAlive reports whether the request has the member's current epoch and no new information.
func (in *Heartbeat) isKeepAlive(mb *member) bool {
	return in.Epoch == mb.epoch && in.Topics == nil && in.Rack == nil && in.ClientID == mb.clientID && in.ClientHost == mb.clientHost
}

// isSteady reports whether a keep-alive heartbeat of the member would change nothing, so that its cached response is
// valid.
func (g *Group) isSteady(mb *member) bool {
	return mb.cachedResponse != nil && mb.cachedResponse.Interval == g.times().HeartbeatInterval && mb.epoch == g.targetEpoch && g.epoch <= g.targetEpoch &&
		g.topicsVersion == g.cluster.Topics.Version() && g.settled
}

// applyTo returns the member's subscription after the request. It does not retain the request's memory.
func (in *Heartbeat) applyTo(old *subscription) *subscription {
	next := *old
	if in.Rack != nil {
		rack := strings.Clone(*in.Rack)
		next.rack = &rack
	}
	if in.Topics != nil {
		next.topics = epochs.SortedNames(in.Topics)
	}
	next.clientID, next.clientHost = strings.Clone(in.ClientID), strings.Clone(in.ClientHost)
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
	if hash := g.topicsHash(); changed || hash != g.hash {
		g.writeEpoch(s, g.epoch+1, hash)
	}
}

// updateTarget computes a target assignment if the group epoch is ahead of the assignment epoch, and the assignment
// interval has passed (KIP-1263). Kafka: GroupMetadataManager.maybeUpdateTargetAssignment.
func (g *Group) updateTarget(s *machine.Step) {
	if g.targetEpoch >= g.epoch || g.assignmentPause(s.Now) > 0 {
		return
	}
	all, members := g.assignorInput()
	for i, target := range assign.Simple(all, members) {
		if mb := g.order[i]; !mb.hasTarget || !target.Equal(mb.target) {
			g.writeTarget(s, mb, target)
		}
	}
	g.writeTargetEpoch(s, g.epoch, s.Now.UnixMilli())
}

// assignmentPause returns the time until the next target assignment may be computed.
func (g *Group) assignmentPause(now time.Time) time.Duration {
	return epochs.Pause(now, g.targetAt, g.times().AssignmentInterval)
}

// assignorInput returns the arguments of the assignor: the subscribed topics, and the members in the order of g.order.
func (g *Group) assignorInput() ([]assign.Topic, []assign.Member) {
	var all []topics.Topic
	for name := range g.subscribers {
		if t, ok := g.cluster.Topics.Topic(name); ok {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b topics.Topic) int { return assign.Compare(a.ID, b.ID) })
	out := make([]assign.Topic, len(all))
	for i, t := range all {
		out[i] = assign.Topic{ID: t.ID, Partitions: t.Partitions, Ready: g.states.ready.of(t.ID)}
	}
	members := make([]assign.Member, len(g.order))
	for i, mb := range g.order {
		members[i] = assign.Member{ID: mb.id, Has: mb.target}
		for j, t := range all {
			if _, ok := slices.BinarySearch(mb.topics, t.Name); ok {
				members[i].Topics = append(members[i].Topics, int32(j))
			}
		}
	}
	return out, members
}

// reconcile moves a member directly to its target assignment, omitting topics to which it is no longer subscribed.
// Kafka: ShareGroupAssignmentBuilder.
func (g *Group) reconcile(s *machine.Step, mb *member) {
	next := current{epoch: mb.epoch, previous: mb.previous}
	if mb.epoch != g.targetEpoch {
		next.epoch, next.previous = g.targetEpoch, mb.epoch
	}
	for _, t := range mb.target {
		if topic, ok := g.cluster.Topics.TopicByID(t.Topic); ok {
			if _, subscribed := slices.BinarySearch(mb.topics, topic.Name); subscribed {
				next.assigned = append(next.assigned, t)
			}
		}
	}
	if next.epoch != mb.epoch || !next.assigned.Equal(mb.assigned) {
		g.writeCurrent(s, mb, &next)
	}
}

// validate returns the member that sent a heartbeat, or nil for a new member.
func (g *Group) validate(in *Heartbeat) (*member, error) {
	mb := g.members[in.MemberID]
	fenced := kafkaproto.ErrFencedMemberEpoch.With
	switch {
	case mb == nil && len(g.members) >= g.cluster.MaxSize:
		return nil, kafkaproto.ErrGroupMaxSizeReached.With("The share group has reached its maximum capacity of %d members.", g.cluster.MaxSize)
	case mb == nil && in.Epoch > 0:
		return nil, g.unknownMemberError(in.MemberID)
	case mb == nil, in.Epoch == 0:
	case in.Epoch > mb.epoch:
		return nil, fenced("The share group member has a greater member epoch (%d) than the one known by the group coordinator (%d). "+
			"The member must abandon all its partitions and rejoin.", in.Epoch, mb.epoch)
	case in.Epoch < mb.epoch && in.Epoch != mb.previous:
		return nil, fenced("The share group member has a smaller member epoch (%d) than the one known by the group coordinator (%d), and it does not match the "+
			"previous member epoch (%d). The member must abandon all its partitions and rejoin.", in.Epoch, mb.epoch, mb.previous)
	}
	return mb, nil
}

// MayJoin validates the heartbeat that would create the group, without changing anything.
func (g *Group) MayJoin(in *Heartbeat) error {
	_, err := g.validate(in)
	return err
}

func (g *membership) unknownMemberError(memberID string) error {
	return epochs.UnknownMember(g.id, memberID)
}

// Check rejects a request that is invalid for any group. Kafka:
// GroupCoordinatorService.throwIfShareGroupHeartbeatRequestIsInvalid.
func (in *Heartbeat) Check() error {
	invalid := kafkaproto.ErrInvalidRequest.With
	switch {
	case epochs.IsBlank(&in.MemberID):
		return invalid("MemberId can't be empty.")
	case epochs.IsBlank(&in.Group):
		return invalid("GroupId can't be empty.")
	case epochs.IsBlank(in.Rack):
		return invalid("RackId can't be empty.")
	case in.Epoch == 0 && len(in.Topics) == 0:
		return invalid("SubscribedTopicNames must be set in first request.")
	case in.Epoch < epochs.Left:
		return invalid("MemberEpoch is invalid.")
	}
	longest := max(len(in.Group), len(in.MemberID), len(in.ClientID), len(in.ClientHost))
	if in.Rack != nil {
		longest = max(longest, len(*in.Rack))
	}
	for _, name := range in.Topics {
		longest = max(longest, len(name))
	}
	if longest > epochs.LongestString {
		return invalid("a string is longer than %d bytes", epochs.LongestString)
	}
	return nil
}

// leave handles a heartbeat with epoch -1 by removing the member. Kafka: GroupMetadataManager.shareGroupLeave.
func (g *Group) leave(s *machine.Step, in *Heartbeat) (any, error) {
	mb := g.members[in.MemberID]
	if mb == nil {
		return nil, g.unknownMemberError(in.MemberID)
	}
	g.remove(s, mb)
	return &HeartbeatResponse{MemberID: in.MemberID, Epoch: in.Epoch}, nil
}

// remove removes a member. It bumps the group epoch, so that the next target assignment distributes the member's
// partitions. Kafka: GroupMetadataManager.shareGroupFenceMember.
func (g *Group) remove(s *machine.Step, mb *member) {
	mb.session.Stop(s)
	for _, version := range []int16{currentKey, targetMemberKey, subscriptionKey} {
		s.Record(g.log.Tombstone(version, mb.id))
	}
	g.removeMember(mb.id)
	g.writeEpoch(s, g.epoch+1, g.topicsHash())
	if len(g.members) == 0 {
		g.writeTargetEpoch(s, g.epoch, 0) // there is nothing to assign
	}
	g.wakeWaiting(s, false) // the member's first heartbeat may still be delayed
}

// Prefixes of timer keys, as in "share-session 5:group member" and "share-retry group".
const (
	sessionTimer = "share-session " // session timeout
	retryTimer   = "share-retry "   // retry of failed initializations
	waitTimer    = "share-delay "   // deadline of the earliest delayed heartbeat
)

// Timers lists the timer kinds of a share group.
var Timers = machine.TimerKinds{OfGroup: []string{retryTimer, waitTimer}, OfMember: []string{sessionTimer}}

// extendSession restarts the member's session timeout.
func (g *Group) extendSession(s *machine.Step, mb *member) {
	if mb.session.Key == "" {
		mb.session.Key = machine.MemberTimer(sessionTimer, g.id, mb.id)
	}
	mb.session.Extend(s, g.times().SessionTimeout)
}

// TimerFired handles a timer of this group.
func (g *Group) TimerFired(s *machine.Step, key string) {
	switch kind, _, id, _ := Timers.Parse(key); kind {
	case retryTimer:
		if !g.retryAt.IsZero() && !s.Now.Before(g.retryAt) {
			g.retryAt = time.Time{}
			g.initialize(s)
		}
	case waitTimer:
		g.wakeAt = time.Time{}
		g.wakeWaiting(s, false)
	default:
		if mb := g.members[id]; mb != nil && mb.session.HasEnded(s) {
			s.Note("removing a member from a share group", "group", g.id, "member", mb.id, "reason", "session timed out")
			g.remove(s, mb)
		}
	}
}

// topicsHash returns the metadata hash of the subscribed topics, which covers their partition counts and racks.
func (g *Group) topicsHash() uint64 {
	return topics.HashOf(g.cluster.Topics, slices.Sorted(maps.Keys(g.subscribers)))
}
