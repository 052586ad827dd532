package streams

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// Keys of timers: "streams-heartbeat 5:group member", "streams-begin group".
const (
	heartbeatTimer = "streams-heartbeat " // a member must be heard of
	rebalanceTimer = "streams-rebalance " // a member must have given up its tasks
	beginTimer     = "streams-begin "     // a new group has waited for more members
)

// Timers are the kinds of a streams group's timers.
var Timers = machine.TimerKinds{OfGroup: []string{beginTimer}, OfMember: []string{heartbeatTimer, rebalanceTimer}}

func (g *Group) extendSession(s *machine.Step, mb *member) {
	if mb.session.Key == "" {
		mb.session.Key = machine.MemberTimer(heartbeatTimer, g.id, mb.id)
	}
	mb.session.Extend(s, g.settings().SessionTimeout)
}

// beginRebalance begins the time in which the member must give up its tasks.
func (g *Group) beginRebalance(s *machine.Step, mb *member) {
	if mb.rebalance.Key == "" {
		mb.rebalance.Key = machine.MemberTimer(rebalanceTimer, g.id, mb.id)
	}
	mb.rebalance.Extend(s, mb.rebalanceTime())
}

func (mb *member) stopTimers(s *machine.Step) {
	mb.session.Stop(s)
	mb.rebalance.Stop(s)
}

// TimerFired handles a timer of this group. One of a member removes it: it was not heard of in time, or has not given up its tasks.
func (g *Group) TimerFired(s *machine.Step, key string) {
	kind, _, id, _ := Timers.Parse(key)
	if kind == beginTimer {
		g.beginAt = time.Time{}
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
	x, why := &mb.session, "session timed out"
	if kind == rebalanceTimer {
		x, why = &mb.rebalance, "task revocation timed out"
	}
	if x.HasEnded(s) {
		s.Note("removing a member from a streams group", "group", g.id, "member", mb.id, "reason", why)
		g.remove(s, mb)
	}
}
