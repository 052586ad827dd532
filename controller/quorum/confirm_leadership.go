package quorum

import (
	"sync"
	"time"
)

// confirmations confirms this node's leadership, and lets broker heartbeats share one confirmation.
type confirmations struct {
	q *Quorum

	mu    sync.Mutex
	next  *confirmation // the shared one that has not begun yet; nil if no caller is waiting
	began time.Time     // of the last shared one
}

type confirmation struct {
	done  chan struct{}
	leads bool
}

// sharedInterval is the shortest time between two shared confirmations, 200 ms by default. Each sends a Raft heartbeat
// to every member, in place of a periodic one, which Raft sends at up to this rate. So the members' work does not grow
// with the number of brokers.
//
// The delay changes neither a session, which the heartbeat has renewed on arrival, nor the end of a lease, which counts
// from the request. The broker only learns of that end later, by at most a twenty-fifth of the lease.
func (c *confirmations) sharedInterval() time.Duration {
	o := &c.q.options
	return min(o.Timeouts.withDefaults().Fetch/10, o.Defaults.Session()/25)
}

// awaitShared returns the result of a confirmLeadership that began after the call. One that is already running would
// prove nothing about the time of the call.
func (c *confirmations) awaitShared() bool {
	if len(votersOf(c.q.servers())) == 1 {
		return c.confirmLeadership() // which sends nothing
	}
	c.mu.Lock()
	if shared := c.next; shared != nil {
		c.mu.Unlock()
		<-shared.done
		return shared.leads
	}
	own := &confirmation{done: make(chan struct{})}
	c.next = own
	wait := c.sharedInterval() - time.Since(c.began)
	c.mu.Unlock()
	defer close(own.done)
	if wait > 0 {
		c.q.stream.pause(wait)
	}
	c.mu.Lock()
	c.next = nil
	c.began = time.Now()
	c.mu.Unlock()
	own.leads = c.confirmLeadership()
	return own.leads
}

// confirmPoll is how often a confirmation checks that this node still leads. VerifyLeader usually fails sooner, but it
// waits while the leader syncs its log.
const confirmPoll = 100 * time.Millisecond

// confirmLeadership reports whether a majority of the voters still accepted this node as the leader at some time after
// the call.
//
// Raft's VerifyLeader counts all responses that arrive after it was called, which is not enough. For example, a leader
// sends heartbeats and is then paused for ten seconds, during which the others elect a successor. When it resumes, it
// finds the old responses in its sockets, and VerifyLeader succeeds. So VerifyLeader only serves to send the heartbeats,
// and confirmLeadership requires that the acknowledged requests were sent after the call.
func (c *confirmations) confirmLeadership() bool {
	q := c.q
	began := q.options.Env.Clock.Now()
	r := q.raft.Load()
	term := r.CurrentTerm()
	responded := q.progress.nextResponse()
	verified := make(chan error, 1)
	go func() { verified <- awaitFuture(r.VerifyLeader(), q.closing) }()
	poll := time.NewTicker(confirmPoll)
	defer poll.Stop()
	for {
		select {
		case err := <-verified:
			if err != nil {
				return false
			}
		case <-responded:
			responded = q.progress.nextResponse()
		case <-poll.C:
			if !q.transport.leadsIn(term) || q.fatal.failed() {
				return false
			}
		case <-q.closing:
			return false
		}
		if c.confirmedSince(term, began) {
			return true
		}
	}
}

// confirmedSince reports whether this node leads in term, and a majority of the voters has accepted a request sent at or after began.
func (c *confirmations) confirmedSince(term uint64, began time.Time) bool {
	q := c.q
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil || !q.transport.leadsIn(term) || q.fatal.failed() {
		return false
	}
	voters := votersOf(members.Configuration().Servers)
	confirmed := 0
	for _, s := range voters {
		p, ok := q.progress.get(s.ID, term)
		if s.ID == q.id || ok && !p.ackedSendTime.Before(began) {
			confirmed++
		}
	}
	return confirmed > len(voters)/2
}
