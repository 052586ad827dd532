package quorum

// The broker's lease.
//
// A controller replaces a broker for one of two reasons, and the lease covers both:
//
//   - Its session expires. The lease counts from when a heartbeat was sent, and the session from when it arrived, so the
//     lease ends first. For example, with a session timeout of 5 s, a heartbeat that is sent at 0 s and arrives at 1 s
//     gives a lease until 5 s and a session until 6 s.
//   - Its connection breaks, and a new one is refused (failure_detection.go). That takes no time, and a running broker
//     looks the same behind a proxy that restarts. So the lease is suspended as soon as the broker sees the break.
//
// Only a break to a voter that may be the active controller suspends the lease:
//
//	the known leader is   suspended if the connection has broken to
//	another node          that node
//	none                  any voter
//	this node             so many voters that they can elect another
//
// A break is forgotten when the connection is open again and a later heartbeat has been acknowledged. A voter without
// fast fencing waits for the session, so a break to it does not count.

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// lease is this node's broker lease. Its readers take no lock, because every replicated append is one.
type lease struct {
	q         *Quorum
	end       atomic.Pointer[time.Time] // nil before the first renewal
	suspended atomic.Bool

	mu     sync.Mutex // locked before leaderTracker.mu and standby.mu
	breaks uint64     // counts the calls of disconnected
	// broken holds the voters to which a connection has broken, with the value of breaks after the last time.
	broken map[raft.ServerID]uint64
}

// Lease returns the time until which this node's broker may accept writes without other evidence that it still leads
// its partitions: one session timeout (standby.leaseDuration) after it sent the last heartbeat or registration that the
// controller has acknowledged. The time is on the monotonic clock. It is zero if there is no lease, or if the lease is
// suspended.
func (q *Quorum) Lease() time.Time {
	if end := q.lease.end.Load(); end != nil && !q.lease.suspended.Load() {
		return *end
	}
	return time.Time{}
}

// LeaseSuspended reports whether the lease has not expired, but the controller may have taken this node's broker for
// dead because their connection has broken.
func (q *Quorum) LeaseSuspended() bool {
	if !q.lease.suspended.Load() {
		return false
	}
	end := q.lease.end.Load()
	return end != nil && q.options.Env.Clock.Now().Before(*end)
}

// renewal describes one attempt to submit a command, as of just before it was sent.
type renewal struct {
	sent   time.Time
	breaks uint64
	to     raft.ServerID
}

func (l *lease) beginRenewal(to leadership) renewal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return renewal{l.q.options.Env.Clock.Now(), l.breaks, raft.ServerID(to.server)}
}

// renew extends the lease after a successful command, if that has renewed the session of this node's broker.
func (l *lease) renew(r renewal, c controller.Command, result any) {
	q := l.q
	if id, ok := renewedBroker(c, result); !ok || id != q.options.NodeID {
		return
	}
	end := r.sent.Add(q.stream.standby.leaseDuration())
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.end.Load(); old == nil || end.After(*old) {
		l.end.Store(&end)
	}
	for id, breaks := range l.broken {
		if breaks <= r.breaks && (id == r.to || q.stream.standby.link(id) != nil) {
			delete(l.broken, id)
		}
	}
	l.update()
}

// renewedBroker returns the broker whose session a successful command has renewed: by a registration, an unfencing, or
// a heartbeat that leaves it unfenced.
func renewedBroker(c controller.Command, result any) (id int32, ok bool) {
	switch c := c.(type) {
	case controller.RegisterBroker:
		return c.ID, true
	case controller.UnfenceBroker:
		return c.ID, true
	case controller.BrokerHeartbeat:
		r, ok := result.(controller.BrokerHeartbeatResult)
		return c.ID, ok && !r.Fenced
	}
	return 0, false
}

// disconnected records that a connection for heartbeats to a voter has ended.
func (l *lease) disconnected(voter raft.ServerID) {
	if !l.q.stream.standby.fencesFast(voter) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.breaks++
	l.broken[voter] = l.breaks
	l.update()
}

func (l *lease) leaderChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update()
}

// update applies the table above. l.mu is held.
func (l *lease) update() {
	leader, _ := l.q.leader.watch()
	voters := votersOf(l.q.servers())
	broken := 0
	for _, voter := range voters {
		if l.broken[voter.ID] > 0 {
			broken++
		}
	}
	switch {
	case !leader.known:
		l.suspended.Store(broken > 0)
	case leader.id == l.q.options.NodeID:
		l.suspended.Store(broken > len(voters)/2)
	default:
		l.suspended.Store(l.broken[raft.ServerID(leader.server)] > 0)
	}
}
