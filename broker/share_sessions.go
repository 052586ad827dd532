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

// shareSessionKey is a member of a share group. It has one session on each node.
type shareSessionKey struct{ group, member string }

// shareSession is what the broker remembers of a member.
type shareSession struct {
	shareSessionKey
	conn *conn

	// Guarded by sharing.mu.
	epoch      int32
	partitions []sessionKey // those that were fetched from last are at the end
	has        map[sessionKey]struct{}
	over       bool
	footprint  footprint
	charge     fairshare.Charge
}

// sharing is the part of a server that serves share groups.
type sharing struct {
	*Server
	state      *persister.Persister
	deliveries *leader.Leader

	mu       sync.Mutex
	sessions map[shareSessionKey]*shareSession
	slots    fairshare.Slots
}

// The epochs that begin and end a session, as in requests.
const (
	firstShareEpoch int32 = 0
	lastShareEpoch  int32 = -1
)

// begin starts a session, in the place of an older one of the member. false: there are too many.
func (s *sharing) begin(c *conn, key shareSessionKey) (*shareSession, bool) {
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
	next := &shareSession{shareSessionKey: key, conn: c, epoch: 1, has: map[sessionKey]struct{}{}, charge: charge}
	next.footprint.entries = int64(len(key.group))
	if s.sessions == nil {
		s.sessions = map[shareSessionKey]*shareSession{}
		s.slots = fairshare.Slots{}
	}
	c.sharing.Store(true)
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

// removeFrom ends a current session. The caller holds sharing.mu.
func (s *shareSession) removeFrom(all *sharing) {
	delete(all.sessions, s.shareSessionKey)
	all.slots.Add(s.charge.Holder(), -1)
	s.charge.Release()
	s.over = true
}

// next finds the session of a request, and checks its epoch. A node gets only some of the requests that a client sends to a gateway.
func (s *sharing) next(c *conn, key shareSessionKey, epoch int32) (*shareSession, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.sessions[key]
	switch {
	case session == nil:
		return nil, kafkaproto.ErrShareSessionNotFound
	case epoch == lastShareEpoch, c.forwarded:
	case epoch != session.epoch:
		return nil, kafkaproto.ErrInvalidShareSessionEpoch
	case epoch == math.MaxInt32:
		session.epoch = 1
	default:
		session.epoch++
	}
	return session, nil
}

// update adds partitions to a session, and removes others. It returns all, in the order in which they are to be read, and
// whether the session is within its quota.
func (s *sharing) update(session *shareSession, added, removed []sessionKey) (all []sessionKey, fits bool) {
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
		session.partitions = slices.DeleteFunc(session.partitions, func(p sessionKey) bool { return !session.contains(p) })
	}
	return slices.Clone(session.partitions), session.over || session.charge.Resize(session.footprint.bytes())
}

func (s *shareSession) contains(p sessionKey) bool {
	_, has := s.has[p]
	return has
}

// moveToEnd lets other partitions have their turn before one that had records.
func (s *sharing) moveToEnd(session *shareSession, p sessionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(session.partitions, p); i >= 0 {
		session.partitions = append(slices.Delete(session.partitions, i, i+1), p)
	}
}

// isOver tells whether a session has ended.
func (s *sharing) isOver(session *shareSession) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return session.over
}

// end ends a session, and frees what the member has.
func (s *sharing) end(session *shareSession) {
	s.mu.Lock()
	ends := s.sessions[session.shareSessionKey] == session
	if ends {
		session.removeFrom(s)
	}
	s.mu.Unlock()
	if ends {
		s.deliveries.Leave(session.group, session.member)
	}
}

// disconnected ends the sessions of a connection that was closed.
func (s *sharing) disconnected(c *conn) {
	if !c.sharing.Load() {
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
