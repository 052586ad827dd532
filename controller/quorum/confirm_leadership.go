package quorum

import (
	"sync"
	"time"
)

// A leader with more than manyConnections inbound connections collects callers for confirmDelay before it confirms its
// leadership. The heartbeats of a thousand brokers would otherwise cost 2,000 round trips to all voters per second.
const (
	manyConnections = 64
	confirmDelay    = 20 * time.Millisecond
)

// confirmations lets concurrent callers share one confirmLeadership.
type confirmations struct {
	q *Quorum

	mu   sync.Mutex
	next *confirmation // the one that has not begun yet; nil if no caller is waiting
}

type confirmation struct {
	done  chan struct{}
	leads bool
}

// await returns the result of a confirmLeadership that began after the call. One that is already running would prove
// nothing about the time of the call.
func (c *confirmations) await() bool {
	if c.q.inbound.count() <= manyConnections {
		return c.confirmLeadership()
	}
	c.mu.Lock()
	if shared := c.next; shared != nil {
		c.mu.Unlock()
		<-shared.done
		return shared.leads
	}
	own := &confirmation{done: make(chan struct{})}
	c.next = own
	c.mu.Unlock()
	defer close(own.done)
	c.q.stream.pause(confirmDelay)
	c.mu.Lock()
	c.next = nil
	c.mu.Unlock()
	own.leads = c.confirmLeadership()
	return own.leads
}

// confirmPoll is how often a confirmation checks the responses to Raft's periodic heartbeats. VerifyLeader is usually
// faster, but it waits while the leader syncs its log.
const confirmPoll = 100 * time.Millisecond

// verifyTries limits how often VerifyLeader is called. On a slow network, the responses to earlier requests use up all tries before the first
// response to a later one arrives. The confirmation then continues by polling.
const verifyTries = 5

// confirmLeadership reports whether a majority of the voters still accepted this node as the leader at some time after
// the call.
//
// Raft's VerifyLeader counts all responses that arrive after it was called, which is not enough. For example, a leader
// sends heartbeats and is then paused for ten seconds, during which the others elect a successor. When it resumes, it
// finds the old responses in its sockets, and VerifyLeader succeeds. So confirmLeadership also requires that the
// acknowledged requests were sent after the call.
func (c *confirmations) confirmLeadership() bool {
	q := c.q
	began := q.options.Env.Clock.Now()
	r := q.raft.Load()
	term := r.CurrentTerm()
	verified := make(chan error, 1)
	verify := func() { verified <- awaitFuture(r.VerifyLeader(), q.closing) }
	go verify()
	poll := time.NewTicker(confirmPoll)
	defer poll.Stop()
	for tries := 1; ; {
		select {
		case err := <-verified:
			if err != nil {
				return false
			}
			if c.confirmedSince(term, began) {
				return true
			}
			if tries < verifyTries {
				tries++
				go verify()
			}
		case <-poll.C:
			if c.confirmedSince(term, began) {
				return true
			}
			if !q.transport.leadsIn(term) || q.fatal.failed() {
				return false
			}
		case <-q.closing:
			return false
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
