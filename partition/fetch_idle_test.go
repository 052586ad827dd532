package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestFollowerMarksIdleFetches(t *testing.T) {
	for timeout, marks := range map[string]bool{"30000": true, "2000": false} {
		testwait.Bubble(t, func(t *testing.T) {
			c := startCluster(t, "always", "replica.socket.timeout.ms="+timeout)
			c.mustProduce(part(c.topicOn("t", 1, 3), 0), "a")
			time.Sleep(2 * time.Second)
			if n := c.net.idleFetches.Load(); (n > 0) != marks {
				t.Errorf("%d fetches are marked with a timeout of %s ms", n, timeout)
			}
		})
	}
}

// A lease can be suspended at any time, so a held fetch must never let the evidence of a healthy follower expire.
func TestHeldFetchesKeepTheirEvidenceFresh(t *testing.T) {
	const wait = 500 * time.Millisecond
	for _, c := range []struct {
		contactTimeout, lag, lease, roundTrip time.Duration
		perMinute                             int
	}{
		{3750 * time.Millisecond, 30 * time.Second, 4500 * time.Millisecond, time.Millisecond, 24},
		{3750 * time.Millisecond, 30 * time.Second, 4500 * time.Millisecond, 200 * time.Millisecond, 24},
		{3750 * time.Millisecond, 30 * time.Second, 4500 * time.Millisecond, 1500 * time.Millisecond, 30}, // never held
		{3750 * time.Millisecond, 30 * time.Second, -time.Second, 0, 24},                                  // the lease has expired
		{3750 * time.Millisecond, 30 * time.Second, -time.Second, 500 * time.Millisecond, 30},             // and the follower is overloaded
		{3750 * time.Millisecond, 8 * time.Second, 4500 * time.Millisecond, 0, 60},
		{1500 * time.Millisecond, 30 * time.Second, 2 * time.Second, 0, 60},
	} {
		clock := env.NewFakeClock(time.Unix(1_700_000_000, 0))
		m := &Manager{env: env.Env{Clock: clock}, started: clock.Now(), lease: func() time.Time { return clock.Now().Add(c.lease) }}
		m.authority.contactTimeout = c.contactTimeout
		m.replica.lag = c.lag
		var s FollowerSession
		s.Responding(clock.Now())
		clock.Advance(c.roundTrip)
		s.Requested(true, nil)
		fetches := 0
		for ; m.elapsed() < time.Minute; fetches++ {
			clock.Advance(max(wait, m.IdleFetchWait(&s)))
			s.Responding(clock.Now())
			clock.Advance(c.roundTrip)
			if followed, _ := s.followedUntil(); clock.Now().Sub(followed) >= c.contactTimeout {
				t.Fatalf("%+v: the evidence is %v old", c, clock.Now().Sub(followed))
			}
			s.Requested(true, nil)
		}
		if fetches != c.perMinute {
			t.Errorf("%+v: %d fetches", c, fetches)
		}
	}
}
