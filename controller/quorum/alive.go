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

// Failure detection. A process is considered dead if its connection breaks and a reconnect is refused. A paused process, a network
// partition or a power failure causes no refusal; those are detected by the session timeout or, for the quorum leader, by the fetch timeout.

// Limits of a probe, which finds out whether a process is dead. It tries several times, because a dying process closes its sockets one by
// one.
const (
	probeTimeout = 2 * time.Second // for each round trip of one connection
	probePause   = 20 * time.Millisecond
	probeTries   = 15
	// recheckPause is the pause between two probes of a voter whose broker has not sent a heartbeat to this leader yet.
	recheckPause = 100 * time.Millisecond
)

// campaignTurn is the time between the candidacies of two voters after their leader has died, in addition to a round trip.
const campaignTurn = 100 * time.Millisecond

// suspect is a node whose connection broke.
type suspect struct {
	id      int32
	epoch   int64 // of its registration as a broker
	server  string
	address string // of its cluster listener
}

// isDead returns true if no process listens at a node's address. False does not prove that the node lives.
func (q *Quorum) isDead(s suspect) bool {
	end := time.Now().Add(2 * probeTimeout)
	for range probeTries {
		c, _, err := q.stream.call(s.address, s.server, purposeProbe, probeTimeout)
		if err == nil {
			_ = c.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if errors.Is(err, errRefused) || time.Now().After(end) || !q.stream.pause(probePause) {
			return false
		}
	}
	return false
}

// fenceIfDead fences a broker if it is dead and this node is the active controller.
func (q *Quorum) fenceIfDead(s suspect) {
	b, ok := q.fsm.image.Load().Broker(s.id)
	if s.address == "" || !ok || b.Fenced || b.Epoch != s.epoch || !q.leads() || !q.isDead(s) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxForward)
	defer cancel()
	err := q.decideHere(ctx, newCall(controller.FenceBroker{ID: s.id, Epoch: s.epoch})).err
	if err != nil {
		q.options.Logger.Warn("cannot fence dead broker", "node", s.id, "error", err)
		return
	}
	q.options.Logger.Warn("broker fenced: connection lost and reconnect refused", "node", s.id, "epoch", s.epoch, "address", s.address)
}

// checkVoterProcesses probes the brokers of all voters. A new leader calls it, because the last leader may have died together with its own broker,
// and that broker has no connection to this node that could break.
func (q *Quorum) checkVoterProcesses() {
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
			q.checkUntilHeard(suspect{id: id, epoch: b.Epoch, server: string(server.ID), address: string(server.Address)})
		})
	}
}

// checkUntilHeard probes a voter until its broker sends heartbeats to this node, because a broken connection shows its death from then on.
// It stops after the length of a session, when the session timeout decides.
func (q *Quorum) checkUntilHeard(s suspect) {
	for range q.options.Defaults.Session()/recheckPause + 1 {
		q.fenceIfDead(s)
		b, ok := q.fsm.image.Load().Broker(s.id)
		if !ok || b.Fenced || b.Epoch != s.epoch || !q.leads() || q.isHeard(s) || !q.stream.pause(recheckPause) {
			return
		}
	}
}

// isHeard returns true if a broker sends heartbeats over a connection that is open.
func (q *Quorum) isHeard(of suspect) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s := range q.served {
		s.mu.Lock()
		found := s.hasBroker && s.id == of.id && s.epoch == of.epoch
		s.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}

// replaceLeaderIfDead starts an election at once if the leader is dead, instead of waiting for the election timeout. The voters start one
// after the other, so that they don't split the votes. If that election fails, elections.go repeats it.
func (q *Quorum) replaceLeaderIfDead(server, address string) {
	r := q.raft.Load()
	term := r.CurrentTerm()
	turn, ok := q.campaignOrder(server)
	follows := func() bool {
		_, leader := r.LeaderWithID()
		return string(leader) == server
	}
	if !follows() || !q.isDead(suspect{server: server, address: address}) || !follows() {
		return
	}
	q.transport.elections.markLeaderDead(raft.ServerID(server))
	if !ok || turn > 0 && !q.stream.pause(time.Duration(turn)*(campaignTurn+q.RoundTrip())) {
		return
	}
	if _, leader := r.LeaderWithID(); r.CurrentTerm() != term || r.State() != raft.Follower || leader != "" && string(leader) != server {
		return
	}
	q.options.Logger.Info("active controller is down, starting an election", "dead", server)
	q.transport.campaign(q.id)
}

// campaignOrder returns this node's position among the voters without the dead one, and false if this node does not vote.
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

// Lease returns the time until which this node's broker may accept writes: one session timeout (standby.leaseDuration) after it sent the last heartbeat or
// registration that the controller has answered. Until then no controller moves its leaderships because of a missing heartbeat. The time
// is on the monotonic clock; the zero time means that there is no lease.
func (q *Quorum) Lease() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lease
}

// renewLease extends the lease if the answered command is a heartbeat or a registration of this broker. sent is when the command was sent.
func (q *Quorum) renewLease(c controller.Command, answer any, sent time.Time) {
	var id int32
	switch c := c.(type) {
	case controller.RegisterBroker:
		id = c.ID
	case controller.UnfenceBroker:
		id = c.ID
	case controller.BrokerHeartbeat:
		id = c.ID
		if a, ok := answer.(controller.BrokerHeartbeatAnswer); !ok || a.Fenced {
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
