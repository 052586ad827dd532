package quorum

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func withoutTimeouts(o *Options) { o.Timeouts.Fetch = time.Hour }

// crash closes a quorum without a leadership transfer.
func crash(q *Quorum) { q.once.Do(func() { _ = q.close() }) }

func quorumsExcept(quorums []*Quorum, except *Quorum) (payload []*Quorum) {
	for _, q := range quorums {
		if q != except {
			payload = append(payload, q)
		}
	}
	return payload
}

// No node has a broker here, so no heartbeat connection can reveal the leader's death.
func TestBootstrapFailoverAndRestartNeedNoTimeout(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeWith(t, withoutTimeouts)
		first := leaderOf(t, quorums)
		payload := quorumsExcept(quorums, first)
		for _, q := range payload {
			ready(t, q)
			testwait.Until(t, "a link to the leader", func() bool { return q.stream.standby.link(first.id) != nil })
		}
		crash(first)
		register(t, leaderOf(t, payload), 1)

		for _, q := range payload {
			crash(q)
		}
		register(t, leaderOf(t, []*Quorum{nodes[1].reopen(quorums[1]), nodes[2].reopen(quorums[2])}), 2)
	})
}

func TestSplitVoteIsRepeatedWithoutATimeout(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeWith(t, withoutTimeouts)
		first := leaderOf(t, quorums)
		term := first.raft.Load().CurrentTerm()
		for _, q := range quorums {
			ready(t, q)
		}
		for _, q := range quorums {
			go q.transport.campaign(q.id)
		}
		testwait.Until(t, "a leader in a later term", func() bool {
			_, epoch, known := first.Leader()
			return known && uint64(epoch) > term
		})
	})
}

func TestSilentLeaderIsReplacedWithoutRaftsTimers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		network := faultynet.New(t, bubble.Net(t))
		_, quorums := openThreeWith(t, func(o *Options) {
			attach(network, o)
			o.Timeouts.Fetch = time.Second
			o.configureRaft = func(c *raft.Config) {
				c.HeartbeatTimeout = time.Hour
				c.ElectionTimeout = time.Hour
				c.LeaderLeaseTimeout = time.Hour
			}
		})
		first := leaderOf(t, quorums)
		for _, q := range quorums {
			ready(t, q)
		}
		network.Isolate(first.options.NodeID)
		register(t, leaderOf(t, quorumsExcept(quorums, first)), 1)
	})
}

func TestLeaseEndsWithTheShortestSessionOfAnyVoter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeWith(t, func(o *Options) {
			if o.NodeID == 3 {
				o.Defaults.SessionTimeout = time.Minute
			}
		})
		q := ready(t, quorums[0])
		testwait.Until(t, "links to both voters", func() bool {
			return q.stream.standby.link(quorums[1].id) != nil && q.stream.standby.link(quorums[2].id) != nil
		})
		beat(t, q, register(t, q, 1))
		if left := time.Until(q.Lease()); left <= time.Minute/2 || left > time.Minute {
			t.Errorf("the lease lasts %v, but a voter would fence the broker after a minute", left)
		}
	})
}

func TestQuorumWorksAtARoundTripTimeOfOneSecond(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for about 20 round trips")
	}
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		network := faultynet.New(t, bubble.Net(t))
		network.SetRoundTrip(time.Second)
		_, quorums := openThreeWith(t, func(o *Options) { attach(network, o) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for _, q := range quorums {
			if err := q.WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
		}
		first := leaderOf(t, quorums)
		payload := quorumsExcept(quorums, first)
		beat(t, payload[0], register(t, payload[0], 1))
		crash(first)
		testwait.Until(t, "a new leader", func() bool { return payload[0].leader.isActiveController() || payload[1].leader.isActiveController() })
		if err := createTopic(payload[1], ctx, "t"); err != nil {
			t.Fatal(err)
		}
	})
}
