package quorum

// A new controller gives every broker a full session, because it does not know when their leases began. For the broker of a frozen
// predecessor, that would add the election to the failover. So its session is dated back.
//
// That is safe. A lease counts from when a heartbeat was sent, and is granted only after a majority of the voters has accepted a later
// request of that controller (confirm_leadership.go), which counts itself. The successor asks a majority that has already moved to its term
// how long ago each last received a request of an earlier term, led in one, or started. The two majorities share a voter, so no lease has
// begun since the shortest of those times, and a session that is dated back by no more than that still outlasts every lease.

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// leaderContacts records when this node may last have helped a controller to grant a lease.
type leaderContacts struct {
	mu      sync.Mutex
	term    uint64 // the highest in which it has received a request, or led
	leading bool   // in that term
	// current is the last contact in that term, and earlier the last one before it. The start of the process counts as one.
	current, earlier leaderContact
}

type leaderContact struct {
	leader raft.ServerID
	at     time.Time
}

// received must be called before Raft gets the request.
func (c *leaderContacts) received(rpc raft.RPC) {
	if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.record(r.Term, raft.ServerID(r.ID))
	}
}

// record is called with c.mu held.
func (c *leaderContacts) record(term uint64, leader raft.ServerID) {
	contact := leaderContact{leader, time.Now()}
	if term < c.term {
		c.earlier = contact
		return
	}
	if term > c.term {
		if !c.earlier.at.After(c.current.at) { // a former leader may have called since
			c.earlier = c.current
		}
		if c.leading {
			c.earlier.at = contact.at
		}
		c.term = term
		c.leading = false
	}
	c.current = contact
}

// lead must be called before this node becomes the active controller. It returns the last contact of an earlier term, or false if this
// node has already led in this one, and may have granted leases itself.
func (c *leaderContacts) lead(term uint64, self raft.ServerID) (_ leaderContact, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first = term > c.term
	c.record(term, self)
	c.leading = c.leading || term == c.term
	return c.earlier, first
}

// silence returns the time since the last contact before a term, or 0 unless that is the term of the current leader. raftTerm must have
// been read before the call: Raft accepts no earlier request from then on.
func (c *leaderContacts) silence(raftTerm uint64) (term uint64, _ time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != raftTerm {
		return 0, 0
	}
	return c.term, time.Since(c.earlier.at)
}

// takeOverCommand returns the first command of this node as the controller of a term. It surveys the voters only if the predecessor has
// been silent, so it does not delay the failover from a killed one.
func (e *elections) takeOverCommand(term uint64) controller.TakeOver {
	q := e.q
	last, first := q.transport.contacts.lead(term, q.id)
	predecessor, known := nodeOf(last.leader)
	if !first || !known || time.Since(last.at) < q.options.Timeouts.withDefaults().Fetch/2 {
		return controller.TakeOver{}
	}
	voters := votersOf(q.servers())
	statuses := e.survey(slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == last.leader }))
	_, silence := q.transport.contacts.silence(term)
	responding := 1
	for _, status := range statuses {
		if status.LeaderTerm == term {
			responding++
			silence = min(silence, time.Duration(status.SilenceMillis)*time.Millisecond)
		}
	}
	if responding <= len(voters)/2 {
		return controller.TakeOver{}
	}
	// A predecessor that is running needs the round trips to find this node.
	return controller.TakeOver{Predecessor: predecessor, Silence: max(0, silence-silence/clockDrift-2*q.RoundTrip())}
}
