package quorum

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/lease"
	"github.com/streambus/streambus/internal/system/pause"
)

// leaseHolder passes this node's events to its broker's lease. Readers take no lock, because every replicated append is one.
type leaseHolder struct {
	q      *Quorum
	status atomic.Pointer[lease.Status]

	mu    sync.Mutex // locked before leaderTracker.mu and standby.mu
	lease lease.Lease[raft.ServerID]
}

// Lease returns the time until which this node's broker may accept writes without other evidence that it still leads
// its partitions: one session timeout (standby.leaseDuration) after it sent the last heartbeat or registration that the
// controller has acknowledged. The time is on the monotonic clock. It is zero if there is no lease, or if the lease is
// suspended. After a suspend of the machine, it is in the past until the next renewal.
func (q *Quorum) Lease() time.Time {
	return q.lease.status.Load().AfterSuspend(pause.LastSuspend(q.options.Env.Clock)).Until()
}

// LeaseSuspended reports whether the lease has not expired, but the controller may have taken this node's broker for
// dead because their connection has broken.
func (q *Quorum) LeaseSuspended() bool {
	status := q.lease.status.Load()
	if status.SuspendedUntil().IsZero() {
		return false // without reading the clock, because every fetch asks
	}
	clock := q.options.Env.Clock
	return clock.Now().Before(status.AfterSuspend(pause.LastSuspend(clock)).SuspendedUntil())
}

func (l *leaseHolder) beginRenewal(to leadership) lease.Attempt[raft.ServerID] {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lease.Begin(l.q.options.Env.Clock.Now(), raft.ServerID(to.server))
}

// renew extends the lease after a successful command, if that has renewed the session of this node's broker.
func (l *leaseHolder) renew(a lease.Attempt[raft.ServerID], c controller.Command, result any) {
	if id, ok := controller.RenewedBroker(c, result); !ok || id != l.q.options.NodeID {
		return
	}
	standby := l.q.stream.standby
	duration := standby.leaseDuration()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lease.Renew(a, duration, func(id raft.ServerID) bool { return standby.link(id) != nil })
	l.publish()
}

// disconnected records that a connection for heartbeats to a voter has ended. A voter without fast fencing waits for the
// session, so a break to it does not count.
func (l *leaseHolder) disconnected(voter raft.ServerID) {
	if !l.q.stream.standby.fencesFast(voter) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lease.Broken(voter)
	l.publish()
}

func (l *leaseHolder) leaderChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.publish()
}

// publish updates the status. l.mu is held.
func (l *leaseHolder) publish() {
	view := lease.View[raft.ServerID]{Self: l.q.id}
	switch leader, _ := l.q.leader.watch(); {
	case !leader.known:
	case leader.id == l.q.options.NodeID:
		view.Leader = view.Self
	default:
		view.Leader = raft.ServerID(leader.server)
	}
	for _, voter := range votersOf(l.q.servers()) {
		view.Voters = append(view.Voters, voter.ID)
	}
	status := l.lease.Update(view)
	l.status.Store(&status)
}
