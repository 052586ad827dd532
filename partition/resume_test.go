package partition

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// skippingClock skips time in which nothing runs.
type skippingClock struct {
	env.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }

// resumedLeader returns a partition whose leader, node 1, has just resumed from a long pause, and reaches no other node yet.
// An acks=all append has been waiting since before the pause.
func resumedLeader(t *testing.T) (c *testCluster, id kafkaproto.TopicPartition, waiting chan error) {
	c = startCluster(t, "always", "replica.lag.time.max.ms=30000")
	c.timeout = 30 * time.Second
	clock := &skippingClock{Clock: env.System().Clock}
	watched := pause.Watch(clock, func(time.Duration) {})
	t.Cleanup(watched.Stop)
	n := c.nodes[1]
	n.crash(false)
	n.clock = watched
	n.start()
	id = part(c.topicOn("orders", 1, 2, 3), 0)
	c.mustProduce(id, "one")
	c.net.isolate(1, true)
	waiting = make(chan error, 1)
	go func() { waiting <- c.produceTo(1, id, replication.AcksAll, batch("waits")).Err }()
	synctest.Wait()
	clock.skipped.Add(int64(time.Minute))
	n.leaseExpired.Store(true)
	time.Sleep(time.Second)
	return c, id, waiting
}

func TestResumedLeaderWaitsForItsFollowers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id, waiting := resumedLeader(t)
		m, p := c.nodes[1].manager, c.on(1, id)
		if got := c.produceTo(1, id, replication.AcksLeader, batch("two")); !errors.Is(got.Err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("a write without a lease or a follower: %v", got.Err)
		}
		if _, err := poll(p, 1); err != nil || m.LeaseExpired() {
			t.Errorf("clients are sent away: %v", err)
		}
		if _, _, err := p.AppendRecords(CoordinatorAppend{Records: batch("two"), Epoch: c.state(id).LeaderEpoch, Written: func(error) {}}); err != nil {
			t.Errorf("a coordinator: %v", err)
		}
		p.checkISR(m.runningTime())
		if proposal, ok := p.takeProposal(); ok {
			t.Errorf("the pause counts as lag: %+v", proposal)
		}
		c.net.isolate(1, false)
		m.AwaitResumed(t.Context())
		if !pause.JustResumed(m.env.Clock) {
			t.Error("the followers have not ended the wait")
		}
		if err := errors.Join(c.produceTo(1, id, replication.AcksLeader, batch("two")).Err, <-waiting); err != nil {
			t.Error(err)
		}
	})
}

func TestResumedLeaderWithoutFollowersBecomesIsolated(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id, waiting := resumedLeader(t)
		m := c.nodes[1].manager
		clock := m.env.Clock.(*pause.Clock).Clock.(*skippingClock)
		for range pause.MaxGrace / time.Second { // further pauses do not prolong the wait
			clock.skipped.Add(int64(time.Minute))
			time.Sleep(time.Second)
		}
		if !m.LeaseExpired() || m.Authority(id) != replication.Isolated {
			t.Error("clients are not sent away")
		}
		if err := <-waiting; !errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("the waiting append: %v", err)
		}
	})
}

// The contact timeout is 45 minutes, so only the suspend can invalidate the fetches.
func TestFetchesBeforeASuspendConfirmNoLeader(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "broker.session.timeout.ms=3600000")
		clock := new(steppedclock.Clock)
		watched := pause.Watch(clock, func(time.Duration) {})
		t.Cleanup(watched.Stop)
		n := c.nodes[1]
		n.crash(false)
		n.clock = watched
		n.start()
		id := part(c.topicOn("orders", 1, 2, 3), 0)
		c.mustProduce(id, "one")
		n.leaseExpired.Store(true)
		c.awaitAuthority(id, replication.Confirmed)

		synctest.Wait()
		clock.Step(time.Minute)
		if got := n.manager.Authority(id); got == replication.Confirmed || !n.manager.authority.resuming() {
			t.Errorf("after a suspend, the authority is %v, and resuming is %v", got, n.manager.authority.resuming())
		}
		n.manager.AwaitResumed(t.Context())
		if got := c.produceTo(1, id, replication.AcksLeader, batch("two")); got.Err != nil {
			t.Errorf("after the followers have fetched again: %v", got.Err)
		}
	})
}
