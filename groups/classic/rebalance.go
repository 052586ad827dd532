package classic

import (
	"strings"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// cause is why a rebalance begins, for the log.
type cause struct {
	member string // empty: no member's doing
	text   string
	client string // the reason that the client gave (KIP-800)
}

// longestReason is how much of a client's reason is logged. Kafka's own clients send no more.
const longestReason = 255

// note tells operators that a rebalance begins. The client's words are an attribute of their own, so that they can't pass for ours.
func (g *Group) note(s *machine.Step, why cause) {
	attrs := []any{"group", g.id, "generation", g.generation, "reason", why.text}
	if why.member != "" {
		attrs = append(attrs, "member", why.member)
	}
	if why.client != "" {
		said := why.client[:min(len(why.client), longestReason)]
		attrs = append(attrs, "client_reason", strings.ToValidUTF8(said, ""))
	}
	s.Note("preparing to rebalance group", attrs...)
}

// A rebalance has two phases. In the join phase (PreparingRebalance) the group waits until all members have sent JoinGroup; those that
// have not when the time is over are removed. Then a new generation begins, and all JoinGroup requests are answered. In the sync phase
// (CompletingRebalance) the group waits for the leader's SyncGroup, which brings the assignments.

// rebalanceOrCompleteJoin begins a rebalance. If one is in its join phase already, it ends that phase if nobody is missing any more.
func (g *Group) rebalanceOrCompleteJoin(s *machine.Step, why cause) {
	if g.state == preparingRebalance {
		g.maybeCompleteJoin(s)
		return
	}
	g.prepareRebalance(s, why)
}

// prepareRebalance begins the join phase. In a group that was empty it lasts for the initial delay, so that more members than the first
// can join. In others it ends when all members have joined, or after the longest rebalance timeout of a member.
func (g *Group) prepareRebalance(s *machine.Step, why cause) {
	g.note(s, why)
	if g.state == completingRebalance {
		g.refuseSyncs(s, kafkaproto.ErrRebalanceInProgress)
	}
	g.clearPendingSyncs()
	g.clearSyncTimer(s)
	if g.state == empty {
		g.moveTo(preparingRebalance, s.Now)
		g.initial = initialRebalance{running: true, delay: g.o.InitialRebalanceDelay}
		g.initial.remaining = max(g.rebalanceTimeout()-g.initial.delay, 0)
		g.setJoinTimer(s, g.initial.delay)
		return
	}
	g.moveTo(preparingRebalance, s.Now)
	g.initial = initialRebalance{}
	if g.allJoined() {
		g.completeJoin(s)
		return
	}
	g.setJoinTimer(s, g.rebalanceTimeout())
}

// maybeCompleteJoin ends the join phase if nobody is missing, but for an initial one, which only its timer ends.
func (g *Group) maybeCompleteJoin(s *machine.Step) {
	if g.state == preparingRebalance && g.previous != empty && g.allJoined() {
		g.completeJoin(s)
	}
}

// joinTimeout ends the join phase. An initial one goes on if somebody joined since the timer was set, and there is time left.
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

// completeJoin ends the join phase. Dynamic members that have not joined are removed. Static members stay without having joined, until
// their sessions end. All that have joined are answered with the new generation.
func (g *Group) completeJoin(s *machine.Step) {
	g.clearJoinTimer(s)
	g.initial = initialRebalance{}
	for _, mb := range append([]*member(nil), g.order...) {
		if !mb.join.waiting && mb.instance == nil {
			g.removeMember(s, mb)
		}
	}
	if len(g.members) == 0 {
		g.nextGeneration(s.Now)
		s.Record(g.Record())
		return
	}
	if !g.electLeader() {
		// There are only static members, and none has joined. They are removed when their sessions end; until then, look again later.
		g.setJoinTimer(s, max(g.rebalanceTimeout(), leastJoinWait))
		return
	}
	g.nextGeneration(s.Now)
	for _, mb := range g.order {
		g.answerJoin(s, mb, g.joinAnswer(mb))
		g.newSession(s, mb)
		mb.isNew, mb.pendingSync = false, true
		g.pendingSyncs++
	}
	g.setSyncTimer(s, g.rebalanceTimeout())
}

// removeMember removes a member. Its waiting requests are answered with an error that makes a client join as a new member.
func (g *Group) removeMember(s *machine.Step, mb *member) {
	g.answerJoin(s, mb, joinError("", kafkaproto.ErrUnknownMemberID))
	mb.answerSync(s, SyncGroupAnswer{Err: kafkaproto.ErrUnknownMemberID})
	mb.session.Stop(s)
	g.remove(mb)
}

// rebalanceWithout begins a rebalance after members were removed. If one is in its join phase, fewer are missing now.
func (g *Group) rebalanceWithout(s *machine.Step, why cause) {
	switch g.state {
	case stable, completingRebalance:
		g.prepareRebalance(s, why)
	case preparingRebalance:
		g.maybeCompleteJoin(s)
	}
}

// sessionTimeout removes a member whose session has ended, or an id that was given out and has not come back in time.
func (g *Group) sessionTimeout(s *machine.Step, memberID string) {
	if a := g.pending[memberID]; a != nil {
		if a.HasEnded(s) {
			g.dropPending(s, memberID)
			g.completeIfAllJoined(s)
		}
		return
	}
	mb := g.members[memberID]
	if mb == nil || !mb.session.HasEnded(s) || mb.waitsForAnswer() {
		return
	}
	g.removeMember(s, mb)
	if g.state == preparingRebalance {
		g.completeIfAllJoined(s)
		return
	}
	g.rebalanceWithout(s, cause{member: memberID, text: "member session timed out"})
}

// completeIfAllJoined ends any join phase if nobody is missing, the initial one included.
func (g *Group) completeIfAllJoined(s *machine.Step) {
	if g.state == preparingRebalance && g.allJoined() {
		g.completeJoin(s)
	}
}

// syncTimeout removes those that have not sent SyncGroup within the rebalance timeout.
func (g *Group) syncTimeout(s *machine.Step) {
	if g.state != completingRebalance && g.state != stable || g.pendingSyncs == 0 {
		return
	}
	why := cause{text: "member did not send SyncGroup in time"}
	for _, mb := range append([]*member(nil), g.order...) {
		if mb.pendingSync {
			why.member = mb.id
			g.removeMember(s, mb)
		}
	}
	g.prepareRebalance(s, why)
}
