package quorum

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// Failure detection.
//
// Kafka detects a failed broker or controller only by a timeout. StreamBus detects a crash at once, because the kernel
// closes the sockets of a dead process. A closed connection alone proves nothing, since a proxy or a firewall can close
// one too. The rule is therefore: a process is dead if its connection breaks and a new connection is refused (isDead).
//
//   - The active controller applies the rule to each broker's heartbeat connection, and fences a dead broker
//     (fenceIfDead).
//   - Every node applies it to its connection to the active controller, and the voters replace a dead one
//     (replaceLeaderIfDead).
//
// A paused process, a network partition or a power failure does not refuse connections. A broker is then fenced by the
// session timeout, and the active controller is replaced after the fetch timeout (controller.quorum.fetch.timeout.ms,
// elections.go). A broker in that state may still be running, so it relies on a lease that ends before its session can
// expire (Lease).
//
// For example, node 1 is both the active controller and a broker, and is killed. Voters 2 and 3 see their connections
// to it close, and their probes are refused. Voter 2 is first in campaignOrder, and wins the election with the vote of
// voter 3. It then probes node 1 again (probeMemberBrokers) and fences its broker, which moves that broker's partition
// leaderships. No step waits for a timeout.

// Limits of the probes in isDead.
const (
	probeTimeout     = 2 * time.Second // for each round trip of one connection
	probeBackoff     = 20 * time.Millisecond
	maxProbeAttempts = 15
	// recheckInterval is the time between two probes of a member whose broker has not sent a heartbeat to this leader
	// yet.
	recheckInterval = 100 * time.Millisecond
)

// campaignStagger, plus one round trip, is the time between the candidacies of two voters after their leader has died.
const campaignStagger = 100 * time.Millisecond

// suspect is a node that may have crashed, usually because its connection broke.
type suspect struct {
	id      int32
	epoch   int64 // its broker epoch
	server  string
	address string // of its cluster listener
}

// isDead reports whether a node's address refuses connections, so that no process listens there. False does not prove
// that the node is alive.
//
// A dying process closes its sockets one by one, so its listener may still accept a probe and then reset it. isDead
// therefore retries after inconclusive errors. A rejected handshake ends the probe, because some process has responded.
func (q *Quorum) isDead(s suspect) bool {
	end := time.Now().Add(2 * probeTimeout)
	for range maxProbeAttempts {
		c, _, err := q.stream.dialPeer(s.address, s.server, purposeProbe, probeTimeout)
		if err == nil {
			_ = c.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if errors.Is(err, errRejected) || time.Now().After(end) || !q.stream.pause(probeBackoff) {
			return false
		}
	}
	return false
}

// fenceIfDead fences a broker if it is dead and this node is the active controller.
//
// It skips a broker that has not sent its address, since that broker cannot be probed, and one that is unregistered or
// already fenced. It also skips a broker whose epoch has changed: the broken connection then belonged to an earlier
// process. The command carries the epoch too, because the broker may restart and register during the probe. If the
// command fails, the session timeout fences the broker later.
func (q *Quorum) fenceIfDead(s suspect) {
	b, ok := q.fsm.image.Load().Broker(s.id)
	if s.address == "" || !ok || b.Fenced || b.Epoch != s.epoch || !q.isActiveController() || !q.isDead(s) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxForwardTimeout)
	defer cancel()
	err := q.executeLocal(ctx, newCall(controller.FenceBroker{ID: s.id, Epoch: s.epoch})).err
	if err != nil {
		q.options.Logger.Warn("cannot fence dead broker", "node", s.id, "error", err)
		return
	}
	q.options.Logger.Warn("broker fenced: connection lost and reconnect refused", "node", s.id, "epoch", s.epoch, "address", s.address)
}

// probeMemberBrokers probes the unfenced brokers of all other members, voters and observers alike. A new leader calls
// it because the previous leader may have died together with its own broker. That broker has never sent a heartbeat to
// this node, so no broken connection would reveal its death.
func (q *Quorum) probeMemberBrokers() {
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil {
		return
	}
	for _, server := range members.Configuration().Servers {
		id, ok := nodeOf(server.ID)
		b, known := q.fsm.image.Load().Broker(id)
		if !ok || !known || server.ID == q.id || b.Fenced {
			continue
		}
		q.spawn(func() {
			q.probeUntilHeartbeat(suspect{id: id, epoch: b.Epoch, server: string(server.ID), address: string(server.Address)})
		})
	}
}

// probeUntilHeartbeat probes a member until its broker has sent a heartbeat to this node. From then on, a broken
// connection reveals its death. The probes end after one session timeout, when the session timer takes over.
func (q *Quorum) probeUntilHeartbeat(s suspect) {
	for range q.options.Defaults.Session()/recheckInterval + 1 {
		q.fenceIfDead(s)
		b, ok := q.fsm.image.Load().Broker(s.id)
		if !ok || b.Fenced || b.Epoch != s.epoch || !q.isActiveController() || q.hasHeartbeatConn(s) || !q.stream.pause(recheckInterval) {
			return
		}
	}
}

// hasHeartbeatConn reports whether a broker has sent a heartbeat with its current epoch over a connection that is still
// open.
func (q *Quorum) hasHeartbeatConn(broker suspect) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s := range q.inbound {
		s.mu.Lock()
		found := s.hasBroker && s.id == broker.id && s.epoch == broker.epoch
		s.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}

// replaceLeaderIfDead starts an election without waiting for the fetch timeout, if the given server is the leader and
// is dead. It is called when a connection to a voter has broken.
//
// All voters notice the crash at the same moment. If they all campaigned at once, each would vote for itself and none
// would win. So the first voter in campaignOrder campaigns immediately, and each further voter waits one more
// campaignStagger and round trip. After its wait, a voter gives up if the term has changed or it is no longer a
// follower, because an election has then begun, or if it knows a new leader.
//
// This fast path does not compare logs, so the first voter may lose to one with a longer log. The election loop
// (elections.go) then chooses the best candidate.
func (q *Quorum) replaceLeaderIfDead(server, address string) {
	r := q.raft.Load()
	term := r.CurrentTerm()
	position, isVoter := q.campaignOrder(server)
	isLeader := func() bool {
		_, leader := r.LeaderWithID()
		return string(leader) == server
	}
	// The leader is checked again after the probe, which can take long enough for another to be elected.
	if !isLeader() || !q.isDead(suspect{server: server, address: address}) || !isLeader() {
		return
	}
	q.transport.elections.markLeaderDead(raft.ServerID(server))
	if !isVoter || position > 0 && !q.stream.pause(time.Duration(position)*(campaignStagger+q.RoundTrip())) {
		return
	}
	if _, leader := r.LeaderWithID(); r.CurrentTerm() != term || r.State() != raft.Follower || leader != "" && string(leader) != server {
		return
	}
	q.options.Logger.Info("active controller is down, starting an election", "dead", server)
	q.transport.campaign(q.id)
}

// campaignOrder returns this node's position among the voters other than the dead one, sorted by server ID. It returns
// false if this node is not a voter.
func (q *Quorum) campaignOrder(dead string) (int, bool) {
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil {
		return 0, false
	}
	var voters []raft.ServerID
	for _, s := range members.Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != dead {
			voters = append(voters, s.ID)
		}
	}
	slices.Sort(voters)
	i := slices.Index(voters, q.id)
	return i, i >= 0
}

// spawn runs f in a new goroutine, which Close waits for. It does nothing once Close has begun.
func (q *Quorum) spawn(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopping {
		return
	}
	q.running.Go(f)
}

// Lease returns the time until which this node's broker may accept writes without other evidence that it still leads
// its partitions. That is one session timeout (standby.leaseDuration) after it sent the last heartbeat or registration
// that the controller has acknowledged. The time is on the monotonic clock; the zero time means that there is no lease.
//
// The lease counts from when the request was sent, and the controller's session counts from when it arrived. The lease
// therefore ends first, and until then no controller moves the broker's leaderships because of a missing heartbeat. For
// example, with a session timeout of 6 s, a heartbeat that is sent at 0 s and arrives at 1 s gives a lease until 6 s
// and a session until 7 s.
func (q *Quorum) Lease() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lease
}

// renewLease extends the lease after a successful command, if it has renewed the session of this node's broker: a
// registration, an unfencing, or a heartbeat that leaves the broker unfenced. sent is when the command was sent.
func (q *Quorum) renewLease(c controller.Command, result any, sent time.Time) {
	var id int32
	switch c := c.(type) {
	case controller.RegisterBroker:
		id = c.ID
	case controller.UnfenceBroker:
		id = c.ID
	case controller.BrokerHeartbeat:
		id = c.ID
		if a, ok := result.(controller.BrokerHeartbeatResult); !ok || a.Fenced {
			return
		}
	default:
		return
	}
	if id != q.options.NodeID {
		return
	}
	end := sent.Add(q.stream.standby.leaseDuration())
	q.mu.Lock()
	defer q.mu.Unlock()
	if end.After(q.lease) {
		q.lease = end
	}
}
