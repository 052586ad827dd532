package broker

import (
	"math"
	"slices"
	"sync"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares/leader"
	"github.com/streambus/streambus/shares/persister"
)

// Share sessions (KIP-932): the broker remembers which partitions a member of a share group fetches from this node. A session belongs to a
// connection. When it ends, the member's records are released.

// shareSessionKey identifies a share group member, which has at most one session on each node.
type shareSessionKey struct{ group, member string }

// shareSession is one member's session on this node.
type shareSession struct {
	shareSessionKey
	conn *conn

	// Guarded by shareServer.mu.
	epoch      int32
	partitions []partitionKey // in read order; those that last returned records are at the end
	has        map[partitionKey]struct{}
	ended      bool
	closing    bool // the member has asked to close it, so it has not failed
	footprint  footprint
	charge     fairshare.Charge
}

// shareServer is the part of a Server that serves share groups.
type shareServer struct {
	*Server
	state      *persister.Persister
	deliveries *leader.Leader

	mu       sync.Mutex
	sessions map[shareSessionKey]*shareSession
	slots    fairshare.Slots
}

// The request epochs that open and close a share session.
const (
	firstShareEpoch int32 = 0
	lastShareEpoch  int32 = -1
)

// begin opens a session, replacing any earlier one of the member. It returns false if group.share.max.share.sessions
// has been reached and no session can be evicted.
func (s *shareServer) begin(c *conn, key shareSessionKey) (*shareSession, bool) {
	charge := s.memory.charge(c, clientSessions)
	limit := s.config.Int("group.share.max.share.sessions")
	var evicted *shareSession
	defer func() { // after the unlock
		if evicted != nil {
			s.deliveries.Leave(evicted.group, evicted.member)
		}
	}()
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.sessions[key]
	if old == nil && len(s.sessions) >= limit {
		if evicted = lastSessionOf(s.sessions, s.slots.Dominant(charge.Holder(), limit)); evicted == nil {
			return nil, false
		}
		evicted.removeFrom(s)
	}
	next := &shareSession{shareSessionKey: key, conn: c, epoch: 1, has: map[partitionKey]struct{}{}, charge: charge}
	next.footprint.entries = int64(len(key.group))
	if s.sessions == nil {
		s.sessions = map[shareSessionKey]*shareSession{}
		s.slots = fairshare.Slots{}
	}
	c.hasShareSession.Store(true)
	if old == nil {
		s.deliveries.Join(key.group)
	} else {
		old.removeFrom(s)
	}
	s.sessions[key] = next
	s.slots.Add(charge.Holder(), 1)
	return next, true
}

// lastSessionOf returns the principal's session with the greatest member id, or nil.
func lastSessionOf(sessions map[shareSessionKey]*shareSession, principal *fairshare.Holder) (last *shareSession) {
	if principal == nil {
		return nil
	}
	for _, s := range sessions {
		if s.charge.Holder() == principal && (last == nil || s.member > last.member) {
			last = s
		}
	}
	return last
}

// removeFrom removes a registered session. The caller holds shareServer.mu.
func (s *shareSession) removeFrom(all *shareServer) {
	delete(all.sessions, s.shareSessionKey)
	all.slots.Add(s.charge.Holder(), -1)
	s.charge.Release()
	s.ended = true
}

// next looks up a request's session, and validates and increments its epoch. Forwarded connections skip the epoch
// check, because each node sees only some of the requests that a client sends to a gateway.
func (s *shareServer) next(c *conn, key shareSessionKey, epoch int32) (*shareSession, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.sessions[key]
	switch {
	case session == nil:
		return nil, kafkaproto.ErrShareSessionNotFound
	case epoch == lastShareEpoch:
		session.closing = true
	case c.forwarded:
	case epoch != session.epoch:
		return nil, kafkaproto.ErrInvalidShareSessionEpoch
	case epoch == math.MaxInt32:
		session.epoch = 1
	default:
		session.epoch++
	}
	return session, nil
}

// update adds and removes partitions of a session. It returns all of them in read order, and reports whether the
// session is within its memory quota.
func (s *shareServer) update(session *shareSession, added, removed []partitionKey) (all []partitionKey, fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range added {
		if !session.contains(p) {
			session.partitions = append(session.partitions, p)
			session.has[p] = struct{}{}
			session.footprint.add(p, len(session.has))
		}
	}
	for _, p := range removed {
		if session.contains(p) {
			delete(session.has, p)
			session.footprint.remove(p)
		}
	}
	if len(removed) > 0 {
		session.partitions = slices.DeleteFunc(session.partitions, func(p partitionKey) bool { return !session.contains(p) })
	}
	return slices.Clone(session.partitions), session.ended || session.charge.Resize(session.footprint.bytes())
}

func (s *shareSession) contains(p partitionKey) bool {
	_, has := s.has[p]
	return has
}

// moveToEnd moves a partition that returned records to the end of the read order, so that the others do not starve.
func (s *shareServer) moveToEnd(session *shareSession, p partitionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(session.partitions, p); i >= 0 {
		session.partitions = append(slices.Delete(session.partitions, i, i+1), p)
	}
}

// hasEnded reports whether a session has ended or been replaced, and whether its member has closed it.
func (s *shareServer) hasEnded(session *shareSession) (ended, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return session.ended, session.closing
}

// end ends a session, and releases the records that the member has acquired. They back off unless the member has
// closed the session itself: after a lost connection, one of them may have crashed it.
func (s *shareServer) end(session *shareSession) {
	s.mu.Lock()
	ends, closed := s.sessions[session.shareSessionKey] == session, session.closing
	if ends {
		session.removeFrom(s)
	}
	s.mu.Unlock()
	if !ends {
		return
	}
	if closed {
		s.deliveries.HandBack(session.group, session.member)
	}
	s.deliveries.Leave(session.group, session.member)
}

// disconnected ends the sessions of a connection that was closed.
func (s *shareServer) disconnected(c *conn) {
	if !c.hasShareSession.Load() {
		return
	}
	var gone []*shareSession
	s.mu.Lock()
	for _, session := range s.sessions {
		if session.conn == c {
			gone = append(gone, session)
		}
	}
	s.mu.Unlock()
	for _, session := range gone {
		s.end(session)
	}
}
