package partition

// After a pause
//
// A process that resumes from a long pause has no lease, and its followers' fetches are too old to count. It may have been
// replaced, so it must acknowledge no write on its own. But if the whole cluster was paused, it still leads, and acting as an isolated
// leader would do harm: producers without idempotence would duplicate the failed appends, and Metadata would omit a
// healthy broker.
//
// So the broker is resuming until it has a lease again, its followers confirm all its leaderships, or the grace of
// pause.JustResumed ends. Meanwhile, requests wait instead of failing. A starved process pauses all the time, so further
// pauses do not prolong that beyond pause.MaxGrace of running time.

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
)

const resumePollInterval = 25 * time.Millisecond

// resuming reports whether a pause of this process may be the only reason that a leader lacks authority.
func (a *authorityChecker) resuming() bool {
	if !pause.JustResumed(a.m.env.Clock) || !a.m.lacksLease() {
		return false
	}
	_, paused := pause.Read(a.m.env.Clock)
	if int64(paused) == a.confirmedPauses.Load() {
		return false
	}
	now := a.m.elapsed()
	leaseEnd := a.m.lease()
	limit := a.resumeLimit.Load()
	if limit == nil || leaseEnd.After(limit.leaseEnd) {
		limit = &resumeLimit{leaseEnd: leaseEnd, deadline: now + pause.MaxGrace}
		a.resumeLimit.Store(limit)
	}
	return now < limit.deadline
}

// resumeLimit bounds the resuming after one loss of the lease.
type resumeLimit struct {
	leaseEnd time.Time     // a later one shows that the lease was renewed in between
	deadline time.Duration // on the clock of Manager.elapsed
}

// tryResume ends the resuming if the followers confirm all leaderships, and reports whether they do.
func (a *authorityChecker) tryResume() bool {
	_, paused := pause.Read(a.m.env.Clock)
	if a.updateAll().Suspended > 0 {
		return false
	}
	a.confirmedPauses.Store(int64(paused))
	return true
}

// AwaitResumed waits, for a few seconds at most, while a broker whose process was paused does not know whether it still
// leads its partitions. Otherwise it is cheap. m is nil on a node without a broker.
func (m *Manager) AwaitResumed(ctx context.Context) {
	for m != nil && m.authority.resuming() {
		if !env.Sleep(ctx, m.env.Clock, resumePollInterval) {
			return
		}
	}
}
