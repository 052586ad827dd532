package partition

import (
	"sync"
	"time"
)

// FollowerSession tells the partitions of one fetch session until when their follower has provably followed them. A leader without a lease
// needs that (replication.Authority), and cannot learn it from reads, because a fetch skips idle partitions.
//
// The arrival of a request proves nothing: it may have waited in a socket while this process was paused. But a follower sends a request
// only after it has received the response to the previous one or, if it pipelines, to the one before that (maxInFlight). So a request proves
// that the follower was there when that response was sent.
//
// The zero value is a new session.
type FollowerSession struct {
	mu        sync.Mutex
	responded [2]time.Time // the last response, and the one before
	followed  time.Time
	closed    <-chan struct{} // of the last request's connection
}

// Requested records a fetch request, after the previous one has been answered. allReceived is set if it has kafkaproto.TagAllReceived.
// closed, which may be nil, ends the evidence with the request's connection: a follower closes that when it learns that the leader is fenced.
func (s *FollowerSession) Requested(allReceived bool, closed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = closed
	if allReceived {
		s.followed = s.responded[0]
	} else {
		s.followed = s.responded[1]
	}
}

// Responding records the time before a response is sent.
func (s *FollowerSession) Responding(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.responded = [2]time.Time{now, s.responded[0]}
}

// Forget records that the session no longer fetches p. It does nothing if s or p is nil.
func (s *FollowerSession) Forget(p *Partition) {
	if s == nil || p == nil {
		return
	}
	p.mu.Lock()
	if p.insync != nil {
		p.insync.sessions.remove(s)
	}
	p.manager.authority.updateAndUnlock(p)
}

// followedUntil returns false if the session's evidence has ended.
func (s *FollowerSession) followedUntil() (t time.Time, open bool) {
	if s == nil {
		return t, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.closed:
		return t, false
	default:
		return s.followed, true
	}
}

// followerSessions has the session in which each follower has last read a partition in the current leader epoch. Partition.mu guards it.
type followerSessions []replicaSession

type replicaSession struct {
	replica int32
	session *FollowerSession // nil: none
	// inherited is the evidence of the sessions that this one has replaced. A new session has none of its own for a round trip, during
	// which the leader would otherwise fail its writes.
	inherited time.Time
}

func (r *replicaSession) followedUntil() time.Time {
	followed, open := r.session.followedUntil()
	if open && r.inherited.After(followed) {
		return r.inherited
	}
	return followed
}

func (f *followerSessions) set(replica int32, s *FollowerSession) {
	for i := range *f {
		if r := &(*f)[i]; r.replica == replica {
			if r.session != s {
				r.inherited = r.followedUntil()
				r.session = s
			}
			return
		}
	}
	*f = append(*f, replicaSession{replica: replica, session: s})
}

func (f followerSessions) remove(s *FollowerSession) {
	for i := range f {
		if f[i].session == s {
			f[i].session = nil
		}
	}
}

func (f followerSessions) followedAfter(replica int32, t time.Time) bool {
	for _, r := range f {
		if r.replica == replica {
			return r.followedUntil().After(t)
		}
	}
	return false
}
