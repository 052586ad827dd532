package classic

import (
	"strings"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// rebalanceReason describes for the log why a rebalance starts.
type rebalanceReason struct {
	member string // the member that caused it, if any
	text   string
	client string // the reason that the client sent (KIP-800)
}

// maxReasonBytes limits how much of a client's reason is logged. Kafka's clients send no more than this.
const maxReasonBytes = 255

// logRebalance logs the start of a rebalance. The client's reason is a separate attribute, so that it cannot be
// mistaken for the broker's text.
func (g *Group) logRebalance(s *machine.Step, reason rebalanceReason) {
	attrs := []any{"group", g.id, "generation", g.generation, "reason", reason.text}
	if reason.member != "" {
		attrs = append(attrs, "member", reason.member)
	}
	if reason.client != "" {
		truncated := reason.client[:min(len(reason.client), maxReasonBytes)]
		attrs = append(attrs, "client_reason", strings.ToValidUTF8(truncated, ""))
	}
	s.Note("preparing to rebalance group", attrs...)
}

// This file implements the rebalance state machine of classic groups (Kafka: ClassicGroupState). The coordinator does
// not compute assignments. It collects the members, lets one of them (the leader) compute the assignment, and
// distributes the result.
//
//	From                 To                   When
//	Empty                PreparingRebalance   the first member joins
//	PreparingRebalance   CompletingRebalance  the join phase ends; the generation increases
//	PreparingRebalance   Empty                the join phase ends without members; the generation increases
//	CompletingRebalance  Stable               the record with the leader's assignments is replayed
//	CompletingRebalance  PreparingRebalance   a member joins, leaves, expires or changes its protocols
//	Stable               PreparingRebalance   the same, or the leader rejoins
//
// The join phase (PreparingRebalance) is a barrier. Members learn of it when a heartbeat returns REBALANCE_IN_PROGRESS,
// and send JoinGroup. The group delays all responses until every member has joined, or the longest rebalance timeout
// has expired. Dynamic members that have not joined by then are removed. Thus no member receives a new assignment
// before the others have stopped consuming or have been fenced. (Cooperative assignors, KIP-429, keep consuming, and
// move a partition in two rebalances. The coordinator treats them no differently.)
//
// In the sync phase (CompletingRebalance), all members have the new generation, and the leader also has their
// subscriptions. Each member sends SyncGroup. The group delays the responses until the leader's request supplies the
// assignments. A member that sends no SyncGroup within the rebalance timeout is removed, even if the group has become
// Stable, and a new rebalance starts. Otherwise a member could keep partitions through heartbeats without ever learning
// of them.
//
// For example, B joins a group in which A is the only member, in generation 4:
//
//	B: JoinGroup without an ID     MEMBER_ID_REQUIRED; B is a pending member
//	B: JoinGroup with its ID       delayed; the group is PreparingRebalance
//	A: Heartbeat                   REBALANCE_IN_PROGRESS
//	A: OffsetCommit, generation 4  accepted
//	A: JoinGroup                   both receive generation 5; the group is CompletingRebalance
//	B: SyncGroup                   delayed
//	A: SyncGroup with assignments  the record is written, and both receive their partitions; the group is Stable
//
// From generation 5 on, heartbeats and commits with generation 4 fail with ILLEGAL_GENERATION.
//
// Rebalances in progress are not persisted. A generation reaches the log with its assignments, or when the group
// becomes Empty, and the SyncGroup responses are sent only after that record is committed. A new coordinator therefore
// loads the last completed generation, as Stable or Empty. Members of a later, unfinished generation get
// ILLEGAL_GENERATION or UNKNOWN_MEMBER_ID, and rejoin.

// rebalanceOrCompleteJoin starts a rebalance. If the group is already in the join phase, it instead completes that
// phase if all members have joined.
func (g *Group) rebalanceOrCompleteJoin(s *machine.Step, reason rebalanceReason) {
	if g.state == preparingRebalance {
		g.maybeCompleteJoin(s)
		return
	}
	g.prepareRebalance(s, reason)
}

// prepareRebalance starts the join phase, and aborts any sync phase. Kafka: GroupMetadataManager.prepareRebalance.
//
// In a previously empty group, the phase lasts for the initial delay, because the first member alone would satisfy
// allJoined, and each further member would cause another rebalance. Otherwise it ends when all members have joined, or
// after the longest rebalance timeout of any member.
func (g *Group) prepareRebalance(s *machine.Step, reason rebalanceReason) {
	g.logRebalance(s, reason)
	if g.state == completingRebalance {
		g.rejectSyncs(s, kafkaproto.ErrRebalanceInProgress)
	}
	g.clearPendingSyncs()
	g.clearSyncTimer(s)
	if g.state == empty {
		g.transitionTo(preparingRebalance, s.Now)
		g.initial = initialRebalance{running: true, delay: g.o.InitialRebalanceDelay}
		g.initial.remaining = max(g.rebalanceTimeout()-g.initial.delay, 0)
		g.setJoinTimer(s, g.initial.delay)
		return
	}
	g.transitionTo(preparingRebalance, s.Now)
	g.initial = initialRebalance{}
	if g.allJoined() {
		g.completeJoin(s)
		return
	}
	g.setJoinTimer(s, g.rebalanceTimeout())
}

// maybeCompleteJoin completes the join phase if all members have joined. It leaves the initial join phase running, so
// that more members can arrive.
func (g *Group) maybeCompleteJoin(s *machine.Step) {
	if g.state == preparingRebalance && g.previous != empty && g.allJoined() {
		g.completeJoin(s)
	}
}

// joinTimeout handles the expiry of the join timer by completing the join phase. The initial join phase is extended
// instead if a member has joined since the timer was set, and time remains.
func (g *Group) joinTimeout(s *machine.Step) {
	if g.state != preparingRebalance {
		return
	}
	i := &g.initial
	if !i.running || !i.joined || i.remaining == 0 {
		g.completeJoin(s)
		return
	}
	i.joined = false
	last := i.delay
	i.delay = min(g.o.InitialRebalanceDelay, i.remaining)
	i.remaining = max(i.remaining-last, 0)
	g.setJoinTimer(s, i.delay)
}

// completeJoin ends the join phase, and responds to all waiting JoinGroup requests with the new generation. Kafka:
// GroupMetadataManager.completeClassicGroupJoin.
//
// Dynamic members that have not joined are removed. Static members remain until their sessions expire, so that the
// leader reserves partitions for them while they restart.
func (g *Group) completeJoin(s *machine.Step) {
	g.clearJoinTimer(s)
	g.initial = initialRebalance{}
	for _, mb := range append([]*member(nil), g.order...) {
		if !mb.join.waiting && mb.instance == nil {
			g.noteDeparture(s, mb, diagnosis.RebalanceTimeout, "")
			g.removeMember(s, mb)
		}
	}
	if len(g.members) == 0 {
		g.nextGeneration(s.Now)
		s.Record(g.Record())
		return
	}
	if !g.electLeader() {
		// Only static members remain, and none has joined, so there is no leader to compute an assignment. Retry later,
		// until one joins or their sessions expire.
		g.setJoinTimer(s, max(g.rebalanceTimeout(), minJoinWait))
		return
	}
	g.nextGeneration(s.Now)
	for _, mb := range g.order {
		g.respondToJoin(s, mb, g.joinResponse(mb))
		g.newSession(s, mb)
		mb.isNew, mb.pendingSync = false, true
		g.pendingSyncs++
	}
	g.setSyncTimer(s, g.rebalanceTimeout())
}

// removeMember removes a member. Its waiting requests fail with UNKNOWN_MEMBER_ID, which makes the client rejoin as a
// new member.
func (g *Group) removeMember(s *machine.Step, mb *member) {
	g.respondToJoin(s, mb, joinError("", kafkaproto.ErrUnknownMemberID))
	mb.respondToSync(s, SyncGroupResponse{Err: kafkaproto.ErrUnknownMemberID})
	mb.session.Stop(s)
	g.remove(mb)
}

// rebalanceAfterRemoval starts a rebalance after members were removed. During the join phase, it checks whether the
// remaining members have all joined.
func (g *Group) rebalanceAfterRemoval(s *machine.Step, reason rebalanceReason) {
	switch g.state {
	case stable, completingRebalance:
		g.prepareRebalance(s, reason)
	case preparingRebalance:
		g.maybeCompleteJoin(s)
	}
}

// sessionTimeout handles a session timer. It removes the member or pending member if its session has expired.
func (g *Group) sessionTimeout(s *machine.Step, memberID string) {
	if session := g.pending[memberID]; session != nil {
		if session.HasEnded(s) {
			g.dropPending(s, memberID)
			g.completeIfAllJoined(s)
		}
		return
	}
	mb := g.members[memberID]
	if mb == nil || !mb.session.HasEnded(s) || mb.isAwaitingResponse() {
		return
	}
	g.noteDeparture(s, mb, diagnosis.SessionTimeout, "")
	g.removeMember(s, mb)
	if g.state == preparingRebalance {
		g.completeIfAllJoined(s)
		return
	}
	g.rebalanceAfterRemoval(s, rebalanceReason{member: memberID, text: "member session timed out"})
}

// completeIfAllJoined completes the join phase if all members have joined. Unlike maybeCompleteJoin, it also completes
// the initial join phase.
func (g *Group) completeIfAllJoined(s *machine.Step) {
	if g.state == preparingRebalance && g.allJoined() {
		g.completeJoin(s)
	}
}

// syncTimeout removes the members that have not sent SyncGroup within the rebalance timeout, and starts a new
// rebalance.
func (g *Group) syncTimeout(s *machine.Step) {
	if g.state != completingRebalance && g.state != stable || g.pendingSyncs == 0 {
		return
	}
	reason := rebalanceReason{text: "member did not send SyncGroup in time"}
	for _, mb := range append([]*member(nil), g.order...) {
		if mb.pendingSync {
			reason.member = mb.id
			g.noteDeparture(s, mb, diagnosis.RebalanceTimeout, "")
			g.removeMember(s, mb)
		}
	}
	g.prepareRebalance(s, reason)
}
