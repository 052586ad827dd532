package classic

import (
	"fmt"
	"time"
)

// Check verifies the group's invariants, and calls timer for each timer that the group expects. It is for tests.
func (g *Group) Check(timer func(key string, at time.Time)) error {
	timer(joinKind+g.id, g.joinDeadline.TimerAt)
	timer(syncKind+g.id, g.syncDeadline.TimerAt)
	for _, mb := range g.order {
		timer(sessionKey(g.id, mb.id), mb.session.TimerAt)
		if err := g.checkMember(mb); err != nil {
			return err
		}
	}
	for id, a := range g.pending {
		timer(sessionKey(g.id, id), a.TimerAt)
	}
	if err := g.checkCounts(); err != nil {
		return err
	}
	return g.checkState()
}

func (g *membership) checkMember(mb *member) error {
	switch {
	case g.members[mb.id] != mb:
		return fmt.Errorf("member %s is not found", mb.id)
	case mb.instance != nil && g.static[*mb.instance] != mb:
		return fmt.Errorf("static member %s is not found", *mb.instance)
	case mb.sync.waiting && g.state != completingRebalance:
		return fmt.Errorf("%s waits for an assignment", mb.id)
	case mb.session.TimerAt.IsZero() && !mb.isAwaitingResponse():
		return fmt.Errorf("%s has no session", mb.id)
	}
	return nil
}

func (g *membership) checkCounts() error {
	waitingJoins, pendingSyncs, static := 0, 0, 0
	supported := map[string]int{}
	for _, mb := range g.order {
		if mb.instance != nil {
			static++
		}
		if mb.join.waiting {
			waitingJoins++
		}
		if mb.pendingSync {
			pendingSyncs++
		}
		for _, p := range mb.protocols {
			supported[p.Name]++
		}
	}
	if len(g.order) != len(g.members) || waitingJoins != g.waitingJoins || pendingSyncs != g.pendingSyncs || static != len(g.static) {
		return fmt.Errorf("inconsistent group state: members %d/%d, waitingJoins %d/%d, pendingSyncs %d/%d, static %d/%d", len(g.order), len(g.members), waitingJoins,
			g.waitingJoins, pendingSyncs, g.pendingSyncs, static, len(g.static))
	}
	if fmt.Sprint(supported) != fmt.Sprint(map[string]int(g.supported)) {
		return fmt.Errorf("protocols %v, counted %v", supported, g.supported)
	}
	return nil
}

func (g *Group) checkState() error {
	switch {
	case (g.state == empty) != (len(g.members) == 0) && g.state != preparingRebalance:
		return fmt.Errorf("%d members", len(g.members))
	case (g.leader == "") != (len(g.members) == 0) || g.leader != "" && g.members[g.leader] == nil:
		return fmt.Errorf("leader is %q", g.leader)
	case g.waitingJoins > 0 && g.state != preparingRebalance:
		return fmt.Errorf("%d JoinGroup requests are still pending", g.waitingJoins)
	case g.state == preparingRebalance && g.joinDeadline.TimerAt.IsZero():
		return fmt.Errorf("the join phase has no timeout")
	case g.pendingSyncs > 0 && g.syncDeadline.TimerAt.IsZero():
		return fmt.Errorf("the sync phase has no timeout")
	}
	return nil
}
