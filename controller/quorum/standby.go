package quorum

// Standby connections.
//
// Opening a connection takes up to five round trips: TCP, TLS, two for the cluster secret, and the hello. On a slow
// network that is longer than an election timeout, and about as long as a broker session. For example, at a round-trip
// time of 1 s, a new leader would need 5 s to reach its followers, but would resign after 1.5 s without a majority. If
// it survived, it would fence healthy brokers that are still connecting. So the connections that a change of leader
// needs are opened in advance:
//
//   - Every node has a link to each voter. It carries the broker's heartbeats while that voter leads, the status
//     requests of an election, and pings at all times. The pings measure the round-trip time, and a link that breaks
//     reveals a dead leader, even to a node that has no broker.
//   - A member has a spare connection for commands to each voter, since any voter may become the leader.
//   - A voter has a spare connection for Raft to each member, for its vote requests and its first entries as the
//     leader.
//
// A spare is idle until it is taken (spares.go), and is then replaced.

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

const (
	membershipPoll     = 100 * time.Millisecond
	idleMembershipPoll = 2 * time.Second

	pingInterval = time.Second
	// followerPingInterval is for brokers that are not members (tree.go), of which there may be thousands.
	followerPingInterval = 5 * time.Second
	// pingTimeout is how long a ping may take before the link is closed. After a network partition, TCP's
	// retransmission backoff could otherwise keep the link silent for minutes.
	pingTimeout = 5 * time.Second

	firstReconnect = 10 * time.Millisecond
	maxReconnect   = 500 * time.Millisecond
	// leaderlessReconnect is the max backoff while an election may be waiting for the connection.
	leaderlessReconnect = 50 * time.Millisecond
)

// standby keeps the standby connections open.
type standby struct {
	q            *Quorum
	reachability reachability
	changed      chan struct{} // signalled by membersChanged

	mu           sync.Mutex
	links        map[raft.ServerID]*link
	sessions     map[raft.ServerID]time.Duration // each voter's session timeout, as of the last connection to it
	slowFencing  map[raft.ServerID]bool          // the voter has disabled fast fencing, as of the same connection
	notListening map[raft.ServerID]bool          // the last attempt to open the voter's link got ECONNREFUSED
	woken        map[raft.ServerID]chan struct{} // closed by wake
}

// standbyTarget identifies one standby connection.
type standbyTarget struct {
	id      raft.ServerID
	address raft.ServerAddress
	purpose byte
}

// targets returns the connections that the current membership requires.
func (s *standby) targets() map[standbyTarget]bool {
	self, member := s.q.findMember(s.q.id)
	targets := map[standbyTarget]bool{}
	for _, other := range s.q.servers() {
		if sameNode(other.ID, s.q.id) {
			continue
		}
		if other.Suffrage == raft.Voter {
			targets[standbyTarget{other.ID, other.Address, purposeHeartbeat}] = true
		}
		if member && other.Suffrage == raft.Voter {
			targets[standbyTarget{other.ID, other.Address, purposeRequest}] = true
		}
		if member && self.Suffrage == raft.Voter {
			targets[standbyTarget{other.ID, other.Address, purposeRaft}] = true
		}
	}
	return targets
}

// run keeps one goroutine running for each target as the membership changes, until the quorum closes.
func (s *standby) run() {
	q := s.q
	running := map[standbyTarget]context.CancelFunc{}
	for {
		targets := s.targets()
		for t, cancel := range running {
			if !targets[t] {
				cancel()
				delete(running, t)
			}
		}
		for t := range targets {
			if running[t] == nil {
				ctx, cancel := context.WithCancel(q.stream.lifetime())
				running[t] = cancel
				q.spawn(func() { s.maintain(ctx, t) })
			}
		}
		if !s.awaitMembers() {
			return
		}
	}
}

// awaitMembers waits until the members may have changed, and returns false if the quorum closes first. Raft has no
// event for that. So a node polls while it has no leader, and otherwise waits for membersChanged. That precedes
// Raft's adoption of the change, hence the pause after it, and the rare poll in case the pause was too short.
func (s *standby) awaitMembers() bool {
	q := s.q
	if leader, changed := q.leader.watch(); leader.known {
		timer := time.NewTimer(idleMembershipPoll)
		defer timer.Stop()
		select {
		case <-timer.C:
			return true
		case <-s.changed:
		case <-changed:
		case <-q.closing:
		}
	}
	return q.stream.pause(membershipPoll)
}

// membersChanged is called when this node has received a list of members that may be new.
func (s *standby) membersChanged() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// maintain reopens one connection whenever it has ended or was taken, until ctx ends.
func (s *standby) maintain(ctx context.Context, t standbyTarget) {
	q := s.q
	for failures := 0; ctx.Err() == nil; failures++ {
		woken := s.nextWake(t.id)
		// A spare to a voter is opened only while the link to it is open, so that an unreachable voter is not dialed
		// three times as often. There is no link to an observer, so its spare does not wait.
		other, _ := q.findMember(t.id)
		if t.purpose == purposeHeartbeat || other.Suffrage != raft.Voter || s.link(t.id) != nil {
			if s.openAndHold(ctx, t) {
				failures = 0
			}
		}
		limit := maxReconnect
		if _, _, known := q.Leader(); !known && q.follower.view.Load() == nil {
			limit = leaderlessReconnect
		}
		delay := backoff.Delay(firstReconnect, limit, failures)
		if q.sleep(ctx, min(delay, firstReconnect)) != nil { // also after a wake, which two nodes could otherwise exchange in a tight loop
			return
		}
		select {
		case <-time.After(delay - firstReconnect):
		case <-woken:
		case <-ctx.Done():
			return
		case <-q.closing:
			return
		}
	}
}

// wake ends the backoff of the connections to a server that has turned out to be running. Until they are open, that server
// could not tell that this node has died (sawBreak).
func (s *standby) wake(id raft.ServerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if woken := s.woken[id]; woken != nil {
		close(woken)
		delete(s.woken, id)
	}
}

// nextWake returns a channel that the next wake for a server closes.
func (s *standby) nextWake(id raft.ServerID) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.woken[id] == nil {
		s.woken[id] = make(chan struct{})
	}
	return s.woken[id]
}

// openAndHold opens one connection, and returns when it has ended or was taken. It reports whether the connection was
// used, which resets the backoff. Errors are not logged, because the requests that need the peer report them.
//
// A link that times out suggests a network partition, so the other connections to that voter are dropped too. A link
// that breaks suggests a crash, and starts failure detection.
func (s *standby) openAndHold(ctx context.Context, t standbyTarget) bool {
	q := s.q
	conn, response, err := q.stream.dialPeer(string(t.address), string(t.id), t.purpose, dialTimeout)
	if t.purpose == purposeHeartbeat {
		s.mu.Lock()
		s.notListening[t.id] = errors.Is(err, syscall.ECONNREFUSED)
		s.mu.Unlock()
	}
	if err != nil {
		return false
	}
	if t.purpose != purposeHeartbeat {
		return q.stream.spares.hold(ctx, string(t.id), t.purpose, conn)
	}
	s.recordSession(t.id, response)
	l := newLink(conn)
	l.standby = true
	_ = l.write(ctx, frame{kind: notifyAddress, body: []byte(q.options.Advertise)}) // after an error the ping fails, too
	s.mu.Lock()
	s.links[t.id] = l
	s.mu.Unlock()
	responded, err := s.ping(ctx, t.id, l)
	s.mu.Lock()
	if s.links[t.id] == l {
		delete(s.links, t.id)
	}
	s.mu.Unlock()
	l.close()
	if ctx.Err() != nil {
		return responded
	}
	q.lease.disconnected(t.id)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		q.stream.spares.drop(string(t.id))
		q.forwarder.commands.drop(string(t.id))
		q.forwarder.heartbeats.drop(string(t.id))
	default:
		q.spawn(func() { q.failures.replaceLeaderIfDead(string(t.id), string(t.address)) })
	}
	return responded
}

// ping sends pings on a link until it fails or ctx ends. The error is os.ErrDeadlineExceeded if the voter is silent.
func (s *standby) ping(ctx context.Context, id raft.ServerID, l *link) (responded bool, err error) {
	q := s.q
	for {
		sent := time.Now()
		request, cancel := context.WithTimeout(ctx, max(pingTimeout, q.options.Timeouts.withDefaults().Fetch))
		_, err := l.request(request, reqPing, nil, q.closing)
		timedOut := request.Err() != nil
		cancel()
		if err != nil && timedOut {
			return responded, os.ErrDeadlineExceeded
		}
		if err != nil {
			return responded, err
		}
		if !responded {
			s.wake(id) // the spares wait for the link
		}
		responded = true
		q.stream.roundTrips.record(id, time.Since(sent))
		select {
		case <-time.After(s.pingInterval()):
		case <-l.done:
			return true, errUnknownOutcome
		case <-ctx.Done():
			return true, ctx.Err()
		}
	}
}

func (s *standby) pingInterval() time.Duration {
	if s.q.follower.view.Load() != nil {
		return followerPingInterval
	}
	return pingInterval
}

// link returns the open link to a voter, or nil.
func (s *standby) link(id raft.ServerID) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.links[id]; l != nil && !l.broken() {
		return l
	}
	return nil
}

// MajorityStopped reports whether so many voters refuse standby connections that no controller can be active. It does not block.
func (q *Quorum) MajorityStopped() bool {
	voters := votersOf(q.servers())
	s := q.stream.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	stopped := 0
	for _, voter := range voters {
		if s.notListening[voter.ID] {
			stopped++
		}
	}
	return stopped > 0 && len(voters)-stopped <= len(voters)/2
}

// recordSession stores the session timeout in a voter's hello.
func (s *standby) recordSession(id raft.ServerID, response hello) {
	s.reachability.expectPings(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions[id] = response.Info.session
	s.slowFencing[id] = response.Info.noFastFencing
}

// fencesFast reports whether a voter fences a broker that refuses connections without waiting for its session.
func (s *standby) fencesFast(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.slowFencing[id]
}

// leaseDuration returns the shortest session timeout of this node and the voters.
//
// A lease must end before any controller can fence the broker. This node's own timeout is not enough, because voters
// may have a shorter one during a rolling upgrade or a change of the property. The timeout of the controller that has
// responded is not enough either: another voter may take over a moment later, and apply its own. Only a voter that this
// process has never reached is not accounted for.
func (s *standby) leaseDuration() time.Duration {
	voters := map[raft.ServerID]bool{}
	for _, v := range votersOf(s.q.servers()) {
		voters[v.ID] = true
	}
	if _, leader := s.q.raft.Load().LeaderWithID(); leader != "" {
		voters[leader] = true // this node's log may not have its promotion yet
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	shortest := s.q.options.Defaults.Session()
	for id := range voters {
		if session, known := s.sessions[id]; known {
			shortest = min(shortest, session)
		}
	}
	return shortest
}
