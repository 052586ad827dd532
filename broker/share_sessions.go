package broker

import (
	"math"
	"slices"
	"sync"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/coordinator/shares/persister"
	"github.com/streambus/streambus/kafkaproto"
)

// Share sessions (KIP-932): the broker remembers which partitions a member of a share group fetches from this node. A session belongs to a
// connection. When it ends, the member's records are released. A member has one session on each node, or one for each virtual broker
// (tagSeveralSessions).

// shareSessionKey identifies a share group member.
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
	sessions map[shareSessionKey][]*shareSession
	count    int // of all sessions
	slots    fairshare.Slots
}

// The request epochs that open and close a share session.
const (
	firstShareEpoch int32 = 0
	lastShareEpoch  int32 = -1
)

// begin opens a session, which replaces the member's earlier ones. If several is set, those of other virtual brokers remain: they have
// other connections and partitions. begin returns false if group.share.max.share.sessions has been reached and no session can be evicted.
func (s *shareServer) begin(c *conn, key shareSessionKey, several bool, partitions []partitionKey) (*shareSession, bool) {
	charge := s.memory.charge(c, clientSessions)
	limit := s.config.Int("group.share.max.share.sessions")
	release := func() {}
	defer func() { release() }() // after the unlock
	s.mu.Lock()
	defer s.mu.Unlock()
	replaced := slices.DeleteFunc(slices.Clone(s.sessions[key]), func(old *shareSession) bool {
		return several && old.conn != c && !slices.ContainsFunc(partitions, old.contains)
	})
	if len(replaced) == 0 && s.count >= limit {
		evicted := lastSessionOf(s.sessions, s.slots.Dominant(charge.Holder(), limit))
		if evicted == nil {
			return nil, false
		}
		release = s.remove(evicted)
	}
	next := &shareSession{shareSessionKey: key, conn: c, epoch: 1, has: map[partitionKey]struct{}{}, charge: charge}
	next.footprint.entries = int64(len(key.group))
	if s.sessions == nil {
		s.sessions = map[shareSessionKey][]*shareSession{}
		s.slots = fairshare.Slots{}
	}
	c.hasShareSession.Store(true)
	if len(s.sessions[key]) == 0 {
		s.deliveries.Join(key.group)
	}
	for _, old := range replaced {
		old.removeFrom(s)
	}
	s.sessions[key] = append(s.sessions[key], next)
	s.count++
	s.slots.Add(charge.Holder(), 1)
	return next, true
}

// lastSessionOf returns the principal's session with the greatest member id, or nil.
func lastSessionOf(sessions map[shareSessionKey][]*shareSession, principal *fairshare.Holder) (last *shareSession) {
	if principal == nil {
		return nil
	}
	for _, ofMember := range sessions {
		for _, s := range ofMember {
			if s.charge.Holder() == principal && (last == nil || s.member > last.member) {
				last = s
			}
		}
	}
	return last
}

// removeFrom removes a registered session. The caller holds shareServer.mu.
func (s *shareSession) removeFrom(all *shareServer) {
	if others := slices.DeleteFunc(all.sessions[s.shareSessionKey], func(other *shareSession) bool { return other == s }); len(others) > 0 {
		all.sessions[s.shareSessionKey] = others
	} else {
		delete(all.sessions, s.shareSessionKey)
	}
	all.count--
	all.slots.Add(s.charge.Holder(), -1)
	s.charge.Release()
	s.ended = true
}

// next looks up a request's session, and validates and increments its epoch. Forwarded connections skip the epoch
// check, because each node sees only some of the requests that a client sends to a gateway. If several is set, the
// session must be the connection's own. If keepLocks is set, a session that the request closes ends like a lost one.
func (s *shareServer) next(c *conn, key shareSessionKey, several, keepLocks bool, epoch int32) (*shareSession, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.sessions[key], func(session *shareSession) bool { return !several || session.conn == c })
	if i < 0 {
		return nil, kafkaproto.ErrShareSessionNotFound
	}
	session := s.sessions[key][i]
	switch {
	case epoch == lastShareEpoch:
		session.closing = !keepLocks
	case several:
		session.closing = false // see anySession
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

// anySession returns one of a member's several sessions, for a ShareAcknowledge. That request does not tell for which virtual broker it
// is, so it cannot end a session. It only marks them all as closing, and the gateway closes the connections of the right ones.
func (s *shareServer) anySession(key shareSessionKey, closes bool) (*shareSession, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sessions := s.sessions[key]
	if len(sessions) == 0 {
		return nil, kafkaproto.ErrShareSessionNotFound
	}
	for _, session := range sessions {
		session.closing = session.closing || closes
	}
	return sessions[0], nil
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

// hasEnded reports whether a session has ended or been replaced, and whether its member has closed it and has no other.
func (s *shareServer) hasEnded(session *shareSession) (ended, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return session.ended, session.closing && len(s.sessions[session.shareSessionKey]) == 0
}

// end ends a session, and releases the records that the member has acquired.
func (s *shareServer) end(session *shareSession) {
	release := func() {}
	s.mu.Lock()
	if !session.ended {
		release = s.remove(session)
	}
	s.mu.Unlock()
	release()
}

// remove removes a session. The caller holds mu, and calls release after it has unlocked it. The released records back off unless the
// member has closed the session itself: after a lost connection, one of them may have crashed it.
func (s *shareServer) remove(session *shareSession) (release func()) {
	session.removeFrom(s)
	closed, others := session.closing, s.sessions[session.shareSessionKey]
	if len(others) == 0 {
		return func() {
			if closed {
				s.deliveries.HandBack(session.group, session.member)
			}
			s.deliveries.Leave(session.group, session.member)
		}
	}
	var lost []shares.Key // a closing member's records are handed back with its last session
	for _, p := range session.partitions {
		if !closed && !slices.ContainsFunc(others, func(other *shareSession) bool { return other.contains(p) }) {
			lost = append(lost, shares.Key{Group: session.group, Topic: p.id, Partition: p.partition})
		}
	}
	return func() {
		for _, key := range lost {
			s.deliveries.Release(key, session.member)
		}
	}
}

// disconnected ends the sessions of a connection that was closed.
func (s *shareServer) disconnected(c *conn) {
	if !c.hasShareSession.Load() {
		return
	}
	var gone []*shareSession
	s.mu.Lock()
	for _, ofMember := range s.sessions {
		for _, session := range ofMember {
			if session.conn == c {
				gone = append(gone, session)
			}
		}
	}
	s.mu.Unlock()
	for _, session := range gone {
		s.end(session)
	}
}
