package partition

import (
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/worker"
	"github.com/streambus/streambus/partition/replication"
)

// authorityCheckInterval is how often a broker without a lease checks its leaders for waiting requests that must fail.
const authorityCheckInterval = 250 * time.Millisecond

// Leaderships counts the partitions that a broker without a lease leads. Suspended is unrelated to the controller's
// suspension of a partition, which removes its leader.
type Leaderships struct {
	Unreplicated int // partitions without other replicas, which need no lease
	Confirmed    int // partitions that the state of their other replicas confirms
	Suspended    int // partitions that reject writes: replication.Unconfirmed or replication.Isolated
}

// authorityChecker decides whether the leaders on this node may serve after the broker's lease has expired.
// replication.Authority has the rule and its proof. This type supplies the evidence: the followers' fetch sessions, and
// refused connections.
//
// Each write evaluates the rule when it arrives (admit). Requests that are already waiting, and reads, which are too
// frequent to check the lease, use a cached result (lacksAuthority). A timer refreshes that result while there is no
// lease.
type authorityChecker struct {
	m             *Manager
	suspended     func() bool             // Options.LeaseSuspended
	stopped       func(broker int32) bool // Options.Stopped
	quorumStopped func() bool             // Options.QuorumStopped
	// contactTimeout is how long a fetch counts as evidence that a follower still follows. It is 3/4 of a session
	// timeout, so that a leader that loses contact with all other nodes at once stops before the controller replaces
	// it. But it is at least three times replica.fetch.wait.max.ms, because an idle follower fetches at most once per that
	// interval (fetch_idle.go).
	contactTimeout time.Duration
	// confirmedPauses is the total of pause.Read after which the followers have confirmed all leaderships (resume.go).
	confirmedPauses atomic.Int64
	resumeLimit     atomic.Pointer[resumeLimit] // nil again once check finds that the broker has authority

	worker worker.Worker // runs check

	// Only check accesses these.
	reported leaseState
	hadLease bool // false on a starting broker
}

// leaseState is the state whose changes Events.LeaseChanged reports.
type leaseState struct {
	expired, suspended bool
}

func contactTimeout(c *config.Config) time.Duration {
	return max(c.Duration("broker.session.timeout.ms")*3/4, 3*c.Duration("replica.fetch.wait.max.ms"))
}

// LeaseExpired reports whether the controller may have replaced this broker for missing heartbeats, so that clients should
// try another one. It is false while AwaitResumed waits. m is nil on a node without a broker.
func (m *Manager) LeaseExpired() bool {
	return m != nil && m.lacksLease() && !m.authority.leaseSuspended() && !m.authority.resuming()
}

// lacksLease reports whether the lease has expired or is suspended.
func (m *Manager) lacksLease() bool { return m.lease != nil && !m.now().Before(m.lease()) }

func (a *authorityChecker) leaseSuspended() bool { return a.suspended != nil && a.suspended() }

// Authority returns which requests this node may serve as the leader of a partition. It returns Confirmed for a
// partition that the node does not lead, because those requests fail anyway.
func (m *Manager) Authority(id kafkaproto.TopicPartition) replication.Authority {
	p, err := m.Partition(id)
	if err != nil {
		return replication.Confirmed
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return m.authority.evaluate(p)
}

// Leaderships counts the partitions that this node leads, by authority. While the broker holds a lease, which confirms
// all of them, it returns zero counts and false.
func (m *Manager) Leaderships() (l Leaderships, leaseExpired bool) {
	if !m.LeaseExpired() {
		return l, false
	}
	return m.authority.updateAll(), true
}

// evaluate returns the current authority of a partition. It returns Confirmed without applying the rule in three cases:
// the partition has no other replica that could be elected, its requests already fail with p.unavailable, or the lease
// is valid. p.mu is held.
//
// The lease is suspended whenever the active controller is killed, and that must not disturb the other leaders. So until
// it expires, a rival that does not follow counts as stopped, without waiting for a probe. The leader then loses its
// authority once no member of the ISR follows, which is what both a replacement and a cut-off look like.
func (a *authorityChecker) evaluate(p *Partition) replication.Authority {
	s := p.isrState
	if s == nil || p.unavailable != nil || !a.m.lacksLease() {
		return replication.Confirmed
	}
	if planted.Is(planted.LeaseForAllWrites) {
		return replication.Unconfirmed
	}
	suspended := a.leaseSuspended()
	if !suspended && !a.m.lacksLease() {
		return replication.Confirmed // the suspension has just ended
	}
	since := a.m.now().Add(-a.contactTimeout)
	if resumed := pause.LastSuspend(a.m.env.Clock); resumed.After(since) {
		since = resumed
	}
	followed := false
	authority := s.isr.AuthorityWithoutLease(func(replica int32) replication.Contact {
		switch {
		case s.sessions.followedAfter(replica, since):
			followed = true
			return replication.Following
		case suspended, a.stopped != nil && a.stopped(replica):
			return replication.Stopped
		default:
			return replication.Silent
		}
	}, func() bool { return a.quorumStopped != nil && a.quorumStopped() })
	if authority == replication.Confirmed && !followed && p.leader.MinInSync() > 1 {
		// The leader is alone in its ISR and below the minimum, so an eligible leader replica can have replaced it cleanly.
		return replication.Unconfirmed
	}
	return authority
}

// lacksAuthority reports whether waiting requests must fail for lack of authority, and is cheaper than evaluate. It detects the expiry of
// the lease only after the next updateAndUnlock, but a suspension and the return of authority immediately. p.mu is held.
func (a *authorityChecker) lacksAuthority(p *Partition) bool {
	s := p.isrState
	if s == nil || !s.lacksAuthority && !a.leaseSuspended() {
		return false
	}
	lacks := a.evaluate(p) != replication.Confirmed && !a.resuming()
	s.lacksAuthority = s.lacksAuthority && lacks // only updateAndUnlock sets it, because that wakes the waiting requests
	return lacks
}

// updateAndUnlock evaluates a partition's authority and caches the result. If the authority was lost, it fails the
// waiting appends and wakes the waiting fetches. It releases p.mu, and returns the partition's contribution to
// Leaderships.
func (a *authorityChecker) updateAndUnlock(p *Partition) (l Leaderships) {
	s := p.isrState
	if s == nil || p.unavailable != nil {
		if p.unavailable == nil {
			l.Unreplicated++
		}
		p.mu.Unlock()
		return l
	}
	was := s.lacksAuthority
	unconfirmed := a.evaluate(p) != replication.Confirmed
	s.lacksAuthority = unconfirmed && !a.resuming()
	if unconfirmed {
		l.Suspended++
	} else {
		l.Confirmed++
	}
	p.unlockAndNotify(s.lacksAuthority && !was)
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
	if a.resuming() {
		resumed := a.tryResume()
		if !resumed {
			a.worker.WakeAfter(authorityCheckInterval)
			return
		}
	}
	m := a.m
	l, expired := m.Leaderships()
	if !m.lacksLease() || expired && l.Suspended == 0 {
		a.resumeLimit.Store(nil)
	}
	end := m.lease()
	a.hadLease = a.hadLease || !end.IsZero()
	state := leaseState{expired: expired && a.hadLease, suspended: l.Suspended > 0}
	if state != a.reported && m.events.LeaseChanged != nil {
		m.events.LeaseChanged(state.expired, l)
	}
	a.reported = state
	if a.leaseSuspended() {
		a.updateAll()
	}
	if m.lacksLease() {
		a.worker.WakeAfter(authorityCheckInterval)
	} else {
		a.worker.WakeAfter(max(end.Sub(m.now()), time.Millisecond))
	}
}
