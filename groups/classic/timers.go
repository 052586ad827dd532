package classic

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// Prefixes of timer keys, as in "session 5:group member", "join group" and "sync group".
const (
	sessionKind = "session "
	joinKind    = "join "
	syncKind    = "sync "
)

// Timers lists the timer kinds of a classic group.
var Timers = machine.TimerKinds{OfGroup: []string{joinKind, syncKind}, OfMember: []string{sessionKind}}

func sessionKey(group, member string) string { return machine.MemberTimer(sessionKind, group, member) }

// newSession restarts the member's session with its session timeout.
func (g *Group) newSession(s *machine.Step, mb *member) { g.extendSession(s, mb, mb.sessionTimeout) }

func (g *Group) extendSession(s *machine.Step, mb *member, d time.Duration) {
	if mb.session.Key == "" {
		mb.session.Key = sessionKey(g.id, mb.id)
	}
	mb.session.Extend(s, d)
}

// TimerFired handles a timer of this group. It ignores a timer that was canceled or reset while it was firing.
func (g *Group) TimerFired(s *machine.Step, key string) {
	switch kind, _, member, _ := Timers.Parse(key); kind {
	case joinKind:
		if g.joinDeadline.HasEnded(s) {
			g.joinTimeout(s)
		}
	case syncKind:
		if g.syncDeadline.HasEnded(s) {
			g.syncTimeout(s)
		}
	case sessionKind:
		g.sessionTimeout(s, member)
	}
}

func (g *Group) setJoinTimer(s *machine.Step, d time.Duration) {
	g.joinDeadline = machine.Session{Key: joinKind + g.id}
	g.joinDeadline.Extend(s, d)
}

func (g *Group) clearJoinTimer(s *machine.Step) { g.joinDeadline.Stop(s) }

func (g *Group) setSyncTimer(s *machine.Step, d time.Duration) {
	g.syncDeadline = machine.Session{Key: syncKind + g.id}
	g.syncDeadline.Extend(s, d)
}

func (g *Group) clearSyncTimer(s *machine.Step) { g.syncDeadline.Stop(s) }
