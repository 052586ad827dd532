package consumer

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// Keys of timers: "heartbeat 5:group member", "search group".
const (
	heartbeatTimer = "heartbeat " // a member must be heard of
	rebalanceTimer = "rebalance " // a member must have given up its partitions
	joinTimer      = "rejoin "    // a classic member must have joined again
	syncTimer      = "resync "    // a classic member must have asked for its assignment
	searchTimer    = "search "    // a search for topics goes on
)

// Timers are the kinds of a consumer group's timers.
var Timers = machine.TimerKinds{OfGroup: []string{searchTimer}, OfMember: []string{heartbeatTimer, rebalanceTimer, joinTimer, syncTimer}}

// extend sets one of a member's timers.
func (g *Group) extend(s *machine.Step, x *machine.Session, kind string, mb *member, d time.Duration) {
	if x.Key == "" {
		x.Key = machine.MemberTimer(kind, g.id, mb.id)
	}
	x.Extend(s, d)
}

// extendSession begins the time in which the member must be heard of again.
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

// TimerFired handles a timer of this group. One of a member removes it: it was not heard of in time, or did not do its part of a rebalance.
func (g *Group) TimerFired(s *machine.Step, key string) {
	kind, _, id, _ := Timers.Parse(key)
	if kind == searchTimer {
		if g.search != nil && g.goOnSearching(s) {
			g.raiseEpoch(s, true)
		}
		return
	}
	mb := g.members[id]
	if mb == nil {
		return
	}
	x, why := &mb.session, "session timed out"
	switch kind {
	case rebalanceTimer:
		x, why = &mb.rebalance, "partition revocation timed out"
	case joinTimer:
		x, why = &mb.join, "member did not rejoin in time"
	case syncTimer:
		x, why = &mb.sync, "member did not send SyncGroup in time"
	}
	if x.HasEnded(s) {
		s.Note("removing a member from a consumer group", "group", g.id, "member", mb.id, "reason", why)
		g.remove(s, mb)
	}
}
