package consumer

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Prefixes of timer keys, as in "heartbeat 5:group member" and "search group".
const (
	heartbeatTimer = "heartbeat " // session timeout
	rebalanceTimer = "rebalance " // timeout for revoking partitions
	joinTimer      = "rejoin "    // a classic member's timeout for JoinGroup
	syncTimer      = "resync "    // a classic member's timeout for SyncGroup
	searchTimer    = "search "    // next step of a topic search
)

// Timers lists the timer kinds of a consumer group.
var Timers = machine.TimerKinds{OfGroup: []string{searchTimer}, OfMember: []string{heartbeatTimer, rebalanceTimer, joinTimer, syncTimer}}

// extend sets one of a member's timers to expire after d.
func (g *Group) extend(s *machine.Step, x *machine.Session, kind string, mb *member, d time.Duration) {
	if x.Key == "" {
		x.Key = machine.MemberTimer(kind, g.id, mb.id)
	}
	x.Extend(s, d)
}

// extendSession restarts the member's session timeout.
func (g *Group) extendSession(s *machine.Step, mb *member) {
	d := g.times().SessionTimeout
	if mb.classic != nil {
		d = time.Duration(mb.classic.sessionTimeout) * time.Millisecond
	}
	g.extend(s, &mb.session, heartbeatTimer, mb, d)
}

func (mb *member) stopTimers(s *machine.Step) {
	for _, x := range []*machine.Session{&mb.session, &mb.rebalance, &mb.join, &mb.sync} {
		x.Stop(s)
	}
}

// TimerFired handles a timer of this group. Any expired member timer removes the member, which has missed either its
// heartbeats or its part of a rebalance.
func (g *Group) TimerFired(s *machine.Step, key string) {
	kind, _, id, _ := Timers.Parse(key)
	if kind == searchTimer {
		if g.search != nil && g.continueSearch(s) {
			g.maybeBumpEpoch(s, true)
		}
		return
	}
	mb := g.members[id]
	if mb == nil {
		return
	}
	x, reason := &mb.session, "session timed out"
	switch kind {
	case rebalanceTimer:
		x, reason = &mb.rebalance, "partition revocation timed out"
	case joinTimer:
		x, reason = &mb.join, "member did not rejoin in time"
	case syncTimer:
		x, reason = &mb.sync, "member did not send SyncGroup in time"
	}
	if x.HasEnded(s) {
		s.Note("removing a member from a consumer group", "group", g.id, "member", mb.id, "reason", reason)
		cause := diagnosis.RebalanceTimeout
		if x == &mb.session {
			cause = diagnosis.SessionTimeout
		}
		g.noteDeparture(s, mb, cause, "")
		g.remove(s, mb)
	}
}
