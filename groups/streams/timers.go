package streams

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Prefixes of timer keys, as in "streams-heartbeat 5:group member" and "streams-begin group".
const (
	heartbeatTimer    = "streams-heartbeat " // session timeout
	rebalanceTimer    = "streams-rebalance " // timeout for revoking tasks
	initialDelayTimer = "streams-begin "     // initial rebalance delay
)

// Timers lists the timer kinds of a streams group.
var Timers = machine.TimerKinds{OfGroup: []string{initialDelayTimer}, OfMember: []string{heartbeatTimer, rebalanceTimer}}

func (g *Group) extendSession(s *machine.Step, mb *member) {
	if mb.session.Key == "" {
		mb.session.Key = machine.MemberTimer(heartbeatTimer, g.id, mb.id)
	}
	mb.session.Extend(s, g.settings().SessionTimeout)
}

// startRevocationTimer starts the timeout within which the member must revoke its tasks.
func (g *Group) startRevocationTimer(s *machine.Step, mb *member) {
	if mb.rebalance.Key == "" {
		mb.rebalance.Key = machine.MemberTimer(rebalanceTimer, g.id, mb.id)
	}
	mb.rebalance.Extend(s, mb.rebalanceTime())
}

func (mb *member) stopTimers(s *machine.Step) {
	mb.session.Stop(s)
	mb.rebalance.Stop(s)
}

// TimerFired handles a timer of this group. An expired member timer removes the member, which has missed its heartbeats
// or has not revoked its tasks in time.
func (g *Group) TimerFired(s *machine.Step, key string) {
	kind, _, id, _ := Timers.Parse(key)
	if kind == initialDelayTimer {
		g.initialDelayEnd = time.Time{}
		if len(g.members) > 0 && g.configuration != nil {
			g.updateTarget(s)
			s.AllowParts()
		}
		return
	}
	mb := g.members[id]
	if mb == nil {
		return
	}
	x, reason := &mb.session, "session timed out"
	if kind == rebalanceTimer {
		x, reason = &mb.rebalance, "task revocation timed out"
	}
	if x.HasEnded(s) {
		s.Note("removing a member from a streams group", "group", g.id, "member", mb.id, "reason", reason)
		cause := diagnosis.RebalanceTimeout
		if x == &mb.session {
			cause = diagnosis.SessionTimeout
		}
		g.noteDeparture(s, mb, cause)
		g.remove(s, mb)
	}
}
