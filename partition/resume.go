package partition

// After a pause
//
// A process that resumes from a long pause has no lease, and its followers' fetches are too old to count. It may have been
// replaced, so it must accept no write. But if the whole cluster was paused, it still leads, and acting as an isolated
// leader would do harm: producers without idempotence would duplicate the failed appends, and Metadata would omit a
// healthy broker.
//
// So the broker is resuming until it has a lease again, its followers confirm all its leaderships, or the grace of
// pause.JustResumed ends. Meanwhile, requests wait instead of failing. Which writes it accepts does not change.

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/pause"
)

const resumePollInterval = 25 * time.Millisecond

// resuming reports whether a pause of this process may be the only reason that a leader lacks authority.
func (a *authorityChecker) resuming() bool {
	if !pause.JustResumed(a.m.env.Clock) || !a.m.lacksLease() {
		return false
	}
	_, paused := pause.Read(a.m.env.Clock)
	return int64(paused) != a.confirmedPauses.Load()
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
	if m == nil || !m.authority.resuming() {
		return
	}
	end := m.elapsed() + pause.MaxGrace
	for m.authority.resuming() && m.elapsed() < end {
		if !env.Sleep(ctx, m.env.Clock, resumePollInterval) {
			return
		}
	}
}
