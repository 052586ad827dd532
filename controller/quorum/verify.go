package quorum

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader with more than manyConnections from other nodes collects answers for confirmPause before it confirms its leadership. The heartbeats
// of a thousand brokers would otherwise cost 2,000 rounds to all voters a second.
const (
	manyConnections = 64
	confirmPause    = 20 * time.Millisecond
)

// confirmations lets callers share one confirmLeadership.
type confirmations struct {
	mu   sync.Mutex
	next *confirmation // has not begun; nil if nobody waits
}

type confirmation struct {
	done  chan struct{}
	leads bool
}

// await returns the result of a confirmLeadership that began after the call.
func (c *confirmations) await(q *Quorum) bool {
	q.mu.Lock()
	many := len(q.served) > manyConnections
	q.mu.Unlock()
	if !many {
		return q.confirmLeadership()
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
	q.stream.pause(confirmPause)
	c.mu.Lock()
	c.next = nil
	c.mu.Unlock()
	own.leads = q.confirmLeadership()
	return own.leads
}

// verifyTries limits how often a majority is asked. After that, the callers try again.
const verifyTries = 5

// confirmLeadership returns true if, after the call, a majority of the voters still accepted this node as leader. raft's VerifyLeader
// counts all answers that arrive after it was called. That is not enough: a process that was paused finds old answers in its sockets. So
// confirmLeadership also requires that the answered requests were sent after the call.
func (q *Quorum) confirmLeadership() bool {
	began := q.options.Env.Clock.Now()
	for range verifyTries {
		answer := make(chan error, 1)
		go func() { answer <- awaitFuture(q.raft.Load().VerifyLeader(), q.closing) }()
		select {
		case err := <-answer:
			if err != nil {
				return false
			}
		case <-q.closing:
			return false
		}
		members := q.raft.Load().GetConfiguration()
		if members.Error() != nil {
			return false
		}
		term := q.raft.Load().CurrentTerm()
		voters, confirmed := 0, 0
		for _, s := range members.Configuration().Servers {
			if s.Suffrage != raft.Voter {
				continue
			}
			voters++
			p, ok := q.progress.of(s.ID, term)
			if s.ID == q.id || ok && !p.asked.Before(began) {
				confirmed++
			}
		}
		if confirmed > voters/2 {
			return true
		}
	}
	return false
}
