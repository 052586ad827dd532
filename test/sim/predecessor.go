package sim

import (
	"time"

	"github.com/streambus/streambus/controller"
)

// This file models controller/quorum/predecessor.go, and checks that no session ends before its lease.

// maxDrift bounds what the rates of two clocks add up to within a session.
const maxDrift = 5 * time.Millisecond

// noteContacts is called when a majority confirms the leader.
func (q *quorum) noteContacts() {
	for _, n := range q.voters {
		if q.reaches(n) {
			n.process.contact = q.s.now()
		}
	}
}

// takeOverCommand surveys the voters that the new leader reaches. predecessor may be nil.
func (q *quorum) takeOverCommand(predecessor *process) controller.TakeOver {
	if predecessor == nil || !q.active() {
		return controller.TakeOver{}
	}
	var last time.Duration
	for _, n := range q.voters {
		if q.reaches(n) {
			last = max(last, n.process.contact)
		}
	}
	return controller.TakeOver{Predecessor: predecessor.n.id, Silence: q.s.now() - last}
}

// sessionsExpired is called with the events of a timer of the controller.
func (c *checks) sessionsExpired(events []controller.Event) {
	for _, e := range events {
		b, changed := e.(*controller.BrokerChanged)
		if !changed || !b.Fenced {
			continue
		}
		if l := c.s.node(b.ID).process; l != nil && l.epoch == b.Epoch && l.leaseEnd().Sub(l.clock.Now()) > maxDrift {
			c.fail("the session of node %d has expired, but its lease lasts another %v", b.ID, l.leaseEnd().Sub(l.clock.Now()))
		}
	}
}
