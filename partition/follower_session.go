package partition

import (
	"sync"
	"time"
)

// FollowerSession records, for all partitions of one fetch session, the latest time at which the follower provably
// followed this leader. A leader without a lease needs that evidence (replication.Authority). It cannot get it from
// reads, because a fetch skips idle partitions.
//
// The arrival time of a request proves nothing, because the request may have waited in a socket while this process was
// paused. But a follower sends a request only after it has received the response to the previous one or, if it
// pipelines, to the one before that (maxInFlight). So a request proves that the follower still followed at the time
// that response was sent.
//
// For example, the leader responds at 0 s, and the follower's next request arrives just as the leader is paused for 60
// s. Meanwhile the follower is elected. When the old leader resumes and reads the request, it records 0 s and not 60 s,
// so the evidence has already expired.
//
// The zero value is a new session.
type FollowerSession struct {
	mu        sync.Mutex
	responded [2]time.Time // the times of the last response, and of the one before it
	followed  time.Time
	closed    <-chan struct{} // closed with the connection of the last request
}

// Requested records a fetch request, after the response to the previous one was sent. allReceived is set if the request
// has kafkaproto.TagAllReceived. closed, which may be nil, invalidates the evidence when the request's connection
// closes. A follower closes its connection when it learns that the leader is fenced.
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

// Responding records the time just before a response is sent.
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
	if p.isrState != nil {
		p.isrState.sessions.remove(s)
	}
	p.manager.authority.updateAndUnlock(p)
}

// followedUntil returns the latest time at which the follower provably followed. open is false if s is nil or its
// connection has closed.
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

// followerSessions holds the session in which each follower last read a partition in the current leader epoch.
// Partition.mu guards it.
type followerSessions []replicaSession

type replicaSession struct {
	replica int32
	session *FollowerSession // nil: none
	// inherited is the evidence from the sessions that this one has replaced. A new session has none of its own for one
	// round trip, during which the leader would otherwise reject writes.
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
