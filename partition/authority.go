package partition

import (
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// authorityCheckInterval is how often the leaders of a broker without a lease are checked for waiting requests that must fail.
const authorityCheckInterval = 250 * time.Millisecond

var errUnconfirmedLeader error = kafkaproto.ErrNotLeaderOrFollower.With("this broker reaches neither the controller nor the partition's other replicas")

// Leaderships counts the partitions that a broker without a lease leads.
type Leaderships struct {
	Unreplicated int // that need no lease
	Confirmed    int // by their other replicas
	Suspended    int // that reject writes: replication.Unconfirmed or replication.Isolated
}

// authorityChecker applies replication.Authority to the partitions that this node leads. Writes check it when they arrive. Requests that
// already wait, and reads, which are too frequent to check the lease, rely on a timer that runs while there is no lease.
type authorityChecker struct {
	m             *Manager
	stopped       func(broker int32) bool // Options.Stopped
	quorumStopped func() bool             // Options.QuorumStopped
	// contactTimeout is how long a fetch counts. It is shorter than a session, so that a leader that is cut off from all other nodes at
	// once stops before the controller replaces it.
	contactTimeout time.Duration

	mu     sync.Mutex // takes no other lock
	timer  env.Timer
	closed bool

	reported leaseState // belongs to the timer
}

// leaseState is what Events.LeaseChanged reports changes of.
type leaseState struct {
	expired, suspended bool
}

func contactTimeout(c *config.Config) time.Duration {
	return max(c.Duration("broker.session.timeout.ms")*3/4, 3*c.Duration("replica.fetch.wait.max.ms"))
}

// LeaseExpired reports whether the controller may have replaced this broker for being silent. m is nil on a node without a broker.
func (m *Manager) LeaseExpired() bool {
	return m != nil && m.lease != nil && !m.now().Before(m.lease())
}

// Authority returns what this node may do as the leader of a partition. It is Confirmed for a partition that the node does not lead, whose
// requests fail for that reason.
func (m *Manager) Authority(id kafkaproto.TopicPartition) replication.Authority {
	p, err := m.Partition(id)
	if err != nil {
		return replication.Confirmed
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return m.authority.of(p)
}

// Leaderships returns false while the broker holds a lease, which confirms all of them.
func (m *Manager) Leaderships() (l Leaderships, leaseExpired bool) {
	if !m.LeaseExpired() {
		return l, false
	}
	return m.authority.updateAll(), true
}

// of returns the current authority of a partition. p.mu is held.
func (a *authorityChecker) of(p *Partition) replication.Authority {
	s := p.insync
	if s == nil || p.unavailable != nil || !a.m.LeaseExpired() {
		return replication.Confirmed
	}
	if planted.Is(planted.LeaseForAllWrites) {
		return replication.Unconfirmed
	}
	since := a.m.now().Add(-a.contactTimeout)
	return s.isr.AuthorityWithoutLease(func(replica int32) replication.Contact {
		switch {
		case s.sessions.followedAfter(replica, since):
			return replication.Following
		case a.stopped != nil && a.stopped(replica):
			return replication.Stopped
		default:
			return replication.Silent
		}
	}, func() bool { return a.quorumStopped != nil && a.quorumStopped() })
}

// suspended is a cheaper check than of. It notices a loss of authority only after the next update, but its return at once. p.mu is held.
func (a *authorityChecker) suspended(p *Partition) bool {
	s := p.insync
	if s == nil || !s.suspended {
		return false
	}
	s.suspended = a.of(p) != replication.Confirmed
	return s.suspended
}

// updateAndUnlock fails the waiting writes and wakes the waiting fetches of a partition that has lost its authority. It releases p.mu,
// and returns how the partition counts.
func (a *authorityChecker) updateAndUnlock(p *Partition) (l Leaderships) {
	s := p.insync
	if s == nil || p.unavailable != nil {
		if p.unavailable == nil {
			l.Unreplicated++
		}
		p.mu.Unlock()
		return l
	}
	was := s.suspended
	s.suspended = a.of(p) != replication.Confirmed
	if s.suspended {
		l.Suspended++
	} else {
		l.Confirmed++
	}
	p.unlockAndNotify(s.suspended && !was)
	return l
}

func (a *authorityChecker) updateAll() (total Leaderships) {
	for _, p := range a.m.Partitions() {
		p.mu.Lock()
		l := a.updateAndUnlock(p)
		total.Unreplicated += l.Unreplicated
		total.Confirmed += l.Confirmed
		total.Suspended += l.Suspended
	}
	return total
}

// check runs when the lease is due to expire, and then periodically until it is renewed.
func (a *authorityChecker) check() {
	m := a.m
	l, expired := m.Leaderships()
	end := m.lease()
	state := leaseState{expired: expired && !end.IsZero(), suspended: l.Suspended > 0} // a starting broker has never had a lease
	if state != a.reported && m.events.LeaseChanged != nil {
		m.events.LeaseChanged(state.expired, l)
	}
	a.reported = state
	if expired {
		a.checkAfter(authorityCheckInterval)
	} else {
		a.checkAfter(max(end.Sub(m.now()), time.Millisecond))
	}
}

func (a *authorityChecker) checkAfter(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.timer = a.m.env.Clock.AfterFunc(d, a.check)
	}
}

func (a *authorityChecker) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.timer != nil {
		a.timer.Stop()
	}
}
