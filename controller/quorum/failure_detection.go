package quorum

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// Failure detection.
//
// Kafka detects a failed broker or controller only by a timeout. StreamBus detects a crash at once, because the kernel
// closes the sockets of a dead process. A closed connection alone proves nothing, since a proxy or a firewall can close
// one too. The rule is therefore: a process counts as dead if its connection breaks and a new one is refused (isDead).
//
//   - The active controller applies the rule to each broker's heartbeat connection, and fences a dead broker
//     (fenceIfDead). A broker that still responds on its inter-broker listener is not dead (broker_probe.go).
//   - Every node applies it to its connection to the active controller, and the voters replace a dead one
//     (replaceLeaderIfDead).
//
// A paused process, a network partition or a power failure does not refuse connections. A broker is then fenced by the
// session timeout, and the active controller is replaced after the fetch timeout (controller.quorum.fetch.timeout.ms,
// elections.go).
//
// Neither silence nor a refused connection proves that a process is dead: a proxy refuses connections while it restarts.
// A fenced broker may therefore still be running, and its lease covers both cases (package lease). That needs the broker to
// see the break too. It does if a proxy closes the connection, but a firewall resets only the side that sends a packet.
// So a broker whose connections were all reset keeps its session (sawBreak), as every broker does with
// Options.NoFastFencing. That option also leaves the controller's replacement to the fetch timeout.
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
	// endingSkew is how far apart this node may read the last events of a dead process's connections. Each has its own
	// goroutine, so their order means nothing within that time. It must stay short: a running broker that closes another
	// connection this near to a firewall's reset is fenced while it trusts its lease.
	endingSkew = 250 * time.Millisecond
)

// campaignStagger, plus one round trip, is the time between the candidacies of two voters after their leader has died.
const campaignStagger = 100 * time.Millisecond

// failureDetector applies the rules above.
type failureDetector struct {
	q *Quorum

	mu sync.Mutex
	// endings holds, by node ID, how the connections from a node have ended since it was last known to run.
	endings map[int32]ending
}

// ending describes the connections from a node that have ended.
type ending struct {
	at       time.Time // of the last one
	closedAt time.Time // of the last one that was closed, and not reset
}

// connectionEnded records the error that has ended the reading of an inbound connection.
func (d *failureDetector) connectionEnded(node int32, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.endings[node]
	e.at = time.Now()
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		e.closedAt = e.at
	}
	d.endings[node] = e
}

// connected records that a node has opened a heartbeat connection, and so is running.
func (d *failureDetector) connected(node int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.endings, node)
}

// received records a heartbeat or ping. Right after an ending, that may be the last one that the node sent before it died.
func (d *failureDetector) received(node int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e, ended := d.endings[node]; ended && time.Since(e.at) > endingSkew {
		delete(d.endings, node)
	}
}

// sawBreak reports whether a broker that refuses connections, if it is running, knows that it may be fenced. It does not
// in three cases:
//
//   - It has been heard from since its connection ended, so it may have renewed its lease. Only this answer is final.
//   - Its connections were only reset. The kernel resets a dead process's connection only if that has unread data, and
//     closes the idle ones in the same moment.
//   - It had lost its connection to this node well before the previous controller's last heartbeat. That controller did
//     not find it dead, and the broker may still take that node for the leader.
func (d *failureDetector) sawBreak(s suspect) (saw, final bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, ended := d.endings[s.id]
	if s.disconnected && !ended {
		return false, true
	}
	previous := d.q.transport.lastHeartbeat.Load()
	onlyReset := ended && e.at.Sub(e.closedAt) > endingSkew
	lostEarlier := previous != nil && !e.at.After(previous.Add(-time.Second))
	return !onlyReset && !lostEarlier, false
}

// awaitBreak is sawBreak, but allows for the events of a dead process's connections that have yet to be read.
func (d *failureDetector) awaitBreak(s suspect) bool {
	for waited := time.Duration(0); ; waited += probeBackoff {
		saw, final := d.sawBreak(s)
		if saw || final || waited >= endingSkew || !d.q.stream.pause(probeBackoff) {
			return saw
		}
	}
}

// suspect is a node that may have crashed, usually because its connection broke.
type suspect struct {
	id      int32
	epoch   int64 // its broker epoch
	server  string
	address string // of its cluster listener

	disconnected bool // its heartbeat connection to this node has ended
}

// isDead reports whether a node's address refuses connections, so that no process listens there. False does not prove
// that the node is alive.
//
// A dying process closes its sockets one by one, so its listener may still accept a probe and then reset it. isDead
// therefore retries after inconclusive errors. A rejected handshake ends the probe, because some process has responded.
func (d *failureDetector) isDead(s suspect) bool {
	end := time.Now().Add(2 * probeTimeout)
	for range maxProbeAttempts {
		c, _, err := d.q.stream.dialPeer(s.address, s.server, purposeProbe, probeTimeout)
		if err == nil {
			_ = c.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if errors.Is(err, errRejected) || time.Now().After(end) || !d.q.stream.pause(probeBackoff) {
			return false
		}
	}
	return false
}

// awaitDeath reports whether this node must fence a broker. While only the broker's cluster listener is unreachable, it keeps probing,
// because no further connection would break if the broker crashed. That ends when the broker reconnects or its session expires.
//
// It skips a broker that has not sent its address, since that broker cannot be probed, and one that is unregistered or
// already fenced. It also skips a broker whose epoch has changed: the broken connection then belonged to an earlier
// process. A broker that has another connection for its heartbeats is running, and still trusts its lease.
func (d *failureDetector) awaitDeath(s suspect) bool {
	q := d.q
	for first := true; ; first = false {
		b, ok := q.fsm.image.Load().Broker(s.id)
		if q.options.NoFastFencing || s.address == "" || !ok || b.Fenced || b.Epoch != s.epoch || !q.leader.isActiveController() {
			return false
		}
		if !d.isDead(s) || !d.awaitBreak(s) || d.hasHeartbeatConn(s) {
			return false
		}
		if !q.servesFollowers(b) {
			return true
		}
		if first {
			q.options.Logger.Warn("broker refuses connections on its cluster listener but serves its followers, waiting for its session",
				"node", s.id, "address", s.address)
		}
		if !q.stream.pause(recheckInterval) {
			return false
		}
	}
}

var errReconnected = errors.New("the broker has reconnected")

// fenceIfDead fences a broker if it is dead and this node is the active controller.
//
// The command carries the broker's epoch, because the broker may restart and register during the probe. If the command fails, the
// session timeout fences the broker later.
func (d *failureDetector) fenceIfDead(s suspect) {
	if !d.awaitDeath(s) {
		return
	}
	q := d.q
	ctx, cancel := context.WithTimeout(context.Background(), maxForwardTimeout)
	defer cancel()
	fence := newCall(controller.FenceBroker{ID: s.id, Epoch: s.epoch})
	// Heartbeats overtake a queued command, so the broker may have renewed its lease by the time that this one is executed.
	// Its new connection is then open, or has ended, perhaps without the broker seeing that. The order of the two tests matters,
	// because a connection's end is recorded before the connection is removed.
	fence.check = func() error {
		if d.hasHeartbeatConn(s) {
			return errReconnected
		}
		if saw, _ := d.sawBreak(s); !saw {
			return errReconnected
		}
		return nil
	}
	err := q.executeLocal(ctx, fence).err
	if errors.Is(err, errReconnected) {
		return
	}
	if err != nil {
		q.options.Logger.Warn("cannot fence dead broker", "node", s.id, "error", err)
		return
	}
	q.options.Logger.Warn("broker fenced: connection lost and reconnect refused", "node", s.id, "epoch", s.epoch, "address", s.address)
}

// probeMemberBrokers probes the unfenced brokers of all other members, voters and observers alike. A new leader calls
// it because the previous leader may have died together with its own broker. That broker has never sent a heartbeat to
// this node, so no broken connection would reveal its death.
func (d *failureDetector) probeMemberBrokers() {
	q := d.q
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
			d.probeUntilHeartbeat(suspect{id: id, epoch: b.Epoch, server: string(server.ID), address: string(server.Address)})
		})
	}
}

// probeUntilHeartbeat probes a member until its broker has sent a heartbeat to this node. From then on, a broken
// connection reveals its death. The probes end after one session timeout, when the session timer takes over.
func (d *failureDetector) probeUntilHeartbeat(s suspect) {
	q := d.q
	for range q.options.Defaults.Session()/recheckInterval + 1 {
		d.fenceIfDead(s)
		b, ok := q.fsm.image.Load().Broker(s.id)
		if !ok || b.Fenced || b.Epoch != s.epoch || !q.leader.isActiveController() || d.hasHeartbeatConn(s) || !q.stream.pause(recheckInterval) {
			return
		}
	}
}

// hasHeartbeatConn reports whether a broker has begun to renew the session of its current epoch over a connection that is
// still open.
func (d *failureDetector) hasHeartbeatConn(broker suspect) bool {
	for _, s := range d.q.inbound.list() {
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
func (d *failureDetector) replaceLeaderIfDead(server, address string) {
	q := d.q
	r := q.raft.Load()
	term := r.CurrentTerm()
	position, isVoter := d.campaignOrder(server)
	isLeader := func() bool {
		_, leader := r.LeaderWithID()
		return string(leader) == server
	}
	// The leader is checked again after the probe, which can take long enough for another to be elected.
	if q.options.NoFastFencing || !isLeader() || !d.isDead(suspect{server: server, address: address}) || !isLeader() {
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
func (d *failureDetector) campaignOrder(dead string) (int, bool) {
	members := d.q.raft.Load().GetConfiguration()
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
	i := slices.Index(voters, d.q.id)
	return i, i >= 0
}
