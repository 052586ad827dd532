package partition

// Idle fetches
//
// A fetch that waits for replica.fetch.wait.max.ms costs both nodes two wake-ups per second, for each of up to hundreds
// of peers. So a follower marks a request that reports nothing (kafkaproto.TagIdle), and the leader holds it for longer
// if the follower has every offset, and all of its records are committed (broker/fetch_wait.go). The leader releases
// all such requests at once, which takes one wake-up. Nothing waits for that response:
//
//   - Records, a new log start offset and a change of leader wake the fetch, whatever its timer. The high watermark is
//     at the log end offset and known to the follower, so it cannot advance without records.
//   - A follower with something to report sends a second request, which completes the waiting one.
//   - A fetch with a partition outside the ISR is not held, so the ISR expands as soon as it otherwise would.
//   - A follower at the log end offset never leaves the ISR. After the next record, its lag counts from the leader's last
//     read, so a fetch is held for at most an eighth of replica.lag.time.max.ms, like a parked partition.
//   - The follower's request timeout is unchanged, and so is its detection of a leader that hangs.
//
// Fetches are also the evidence of a leader without a lease (replication.Authority). Older evidence can only make it
// reject writes, never accept them. To avoid that too, the evidence stays younger than contactTimeout: a held fetch
// and the round trips before and after it take about two thirds of it.
//
// The wait does not depend on the lease, and shrinks only gradually with the round-trip time. An overload makes leases
// expire and round trips slow, and would sustain itself if either multiplied the fetches. The price is that a leader
// without a lease rejects writes while an idle follower is late by the remaining third, 1.25 s by default.

import (
	"time"

	"github.com/streambus/streambus/internal/config"
)

// maxIdleFetchWait is part of the definition of kafkaproto.TagIdle. It is below leaderResponseGrace.
const maxIdleFetchWait = 2500 * time.Millisecond

// marksIdleFetches reports whether a follower's request timeout leaves ample room for maxIdleFetchWait.
func marksIdleFetches(c *config.Config) bool {
	return c.Duration("replica.socket.timeout.ms") >= 2*maxIdleFetchWait
}

// IdleFetchWait returns how long this leader may hold an idle fetch that has just arrived in session s. It returns
// zero if the fetch must not wait for longer than it has requested.
func (m *Manager) IdleFetchWait(s *FollowerSession) time.Duration {
	period := min(maxIdleFetchWait, m.authority.contactTimeout*2/3, m.replica.lag/8)
	followed, open := s.followedUntil()
	switch roundTrip := m.now().Sub(followed); {
	case !open || roundTrip >= period/2:
		return 0
	case roundTrip >= period/10:
		return period - 2*roundTrip
	default:
		return period - m.elapsed()%period
	}
}
