package partition

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// leaselessLeader returns a partition with one committed record, whose leader, node 1, has lost its lease and keeps its ISR.
func leaselessLeader(t *testing.T, settings ...string) (*testCluster, kafkaproto.TopicPartition) {
	c := startCluster(t, "always", append([]string{"replica.lag.time.max.ms=3600000"}, settings...)...)
	c.timeout = time.Hour
	id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2, 3)}
	c.mustProduce(id, "one")
	c.nodes[1].leaseExpired.Store(true)
	c.awaitAuthority(id, replication.Confirmed)
	return c, id
}

func (c *testCluster) awaitAuthority(id kafkaproto.TopicPartition, want replication.Authority) {
	c.t.Helper()
	testwait.Until(c.t, "the leader's authority", func() bool { return c.nodes[1].manager.Authority(id) == want })
}

func poll(p *Partition, offset kafkaproto.Offset) (bytes int, err error) {
	res := p.Read(ReadRequest{Offset: offset, MaxBytes: 1 << 20, MinOneBatch: true, Polling: true, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if res.Err != nil {
		return 0, res.Err
	}
	defer res.Read.Release()
	return res.Read.Bytes, nil
}

func TestLeaderWithoutLeaseServesWhileItsISRFollows(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := leaselessLeader(t, "broker.session.timeout.ms=3600000")
		for i, acks := range []int16{replication.AcksLeader, replication.AcksAll} {
			if got := c.produceTo(1, id, acks, batch("two")); got.Err != nil || got.BaseOffset != kafkaproto.Offset(1+i) {
				t.Errorf("acks=%d: %+v", acks, got)
			}
		}
		p := c.on(1, id)
		if _, err := poll(p, 3); err != nil {
			t.Errorf("a consumer at the end: %v", err)
		}
		if _, _, err := p.AppendRecords(CoordinatorAppend{Records: batch("three"), Epoch: c.state(id).LeaderEpoch, Written: func(error) {}}); err != nil {
			t.Errorf("a coordinator: %v", err)
		}
	})
}

// A leader that reaches neither the controller nor its followers may have been replaced. It rejects writes, but serves
// committed records.
func TestIsolatedLeaderWithoutLeaseRejectsWrites(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := leaselessLeader(t, "broker.session.timeout.ms=1000")
		p := c.on(1, id)
		woken := make(chan struct{})
		w := NewOneTimeWaiter(func() { close(woken) })
		c.net.isolate(1, true)
		p.Wait(w)
		if got := c.produceTo(1, id, replication.AcksAll, batch("waits")); !errors.Is(got.Err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("a waiting write: %v", got.Err)
		}
		c.awaitAuthority(id, replication.Isolated)
		testwait.Until(t, "a consumer at the end is sent away", func() bool {
			_, err := poll(p, 1)
			return errors.Is(err, kafkaproto.ErrNotLeaderOrFollower)
		})
		<-woken
		for _, acks := range []int16{replication.AcksAll, replication.AcksLeader} {
			if got := c.produceTo(1, id, acks, batch("two")); !errors.Is(got.Err, kafkaproto.ErrNotLeaderOrFollower) {
				t.Errorf("acks=%d: %v", acks, got.Err)
			}
		}
		if _, _, err := p.AppendRecords(CoordinatorAppend{Records: batch("three"), Epoch: c.state(id).LeaderEpoch, Written: func(error) {}}); !errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("a coordinator: %v", err)
		}
		if bytes, err := poll(p, 0); err != nil || bytes == 0 {
			t.Errorf("reading: %d bytes, %v", bytes, err)
		}
		if _, err := poll(p, 100); !errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("a consumer that has read further at a new leader: %v", err)
		}

		c.net.isolate(1, false) // the followers return, but not the controller
		if _, err := poll(p, c.mustProduce(id, "four")+1); err != nil {
			t.Errorf("a consumer after the followers have returned: %v", err)
		}
	})
}

// The contact timeout is an hour, so the leader can learn it only from the followers' last requests.
func TestReplacedLeaderLearnsItFromItsFollowers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := leaselessLeader(t, "broker.session.timeout.ms=3600000")
		c.mu.Lock()
		old := c.nodes[1].manager
		c.nodes[1].frozen = true
		c.mu.Unlock()
		c.do(controller.FenceBroker{ID: 1, Epoch: c.nodes[1].epoch})
		testwait.Until(t, "the old leader is isolated", func() bool { return old.Authority(id) == replication.Isolated })
		if got := c.produceTo(1, id, replication.AcksLeader, batch("two")); !errors.Is(got.Err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("acks=1: %v", got.Err)
		}
	})
}

func TestISROfOneNeedsToKnowThatTheOtherReplicasHaveStopped(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, id := leaselessLeader(t, "broker.session.timeout.ms=1000")
		for _, n := range c.nodes[2:] {
			c.net.isolate(n.id, true)
			c.do(controller.FenceBroker{ID: n.id, Epoch: n.epoch})
		}
		c.inSync(id, 1)
		c.awaitAuthority(id, replication.Isolated)
		if got := c.produceTo(1, id, replication.AcksAll, batch("two")); !errors.Is(got.Err, kafkaproto.ErrNotLeaderOrFollower) {
			t.Errorf("while the others are silent: %v", got.Err)
		}
		c.net.stop(2)
		c.net.stop(3)
		if got := c.produceTo(1, id, replication.AcksAll, batch("two")); got.Err != nil || got.BaseOffset != 1 {
			t.Errorf("after they have stopped: %+v", got)
		}
	})
}

// A process that resumes after a pause finds requests in its sockets that are as old as the pause.
func TestOldRequestsDoNotProveThatAFollowerIsThere(t *testing.T) {
	var s FollowerSession
	sessions := followerSessions{{replica: 2, session: &s}}
	before, after := time.Unix(100, 0), time.Unix(200, 0)
	s.Responding(before)
	s.Requested(true, nil)
	s.Responding(after)     // to the request that was waiting during the pause
	s.Requested(false, nil) // pipelined behind that one
	if sessions.followedAfter(2, before) {
		t.Error("a request from before the pause counts")
	}
	s.Responding(after)
	closed := make(chan struct{})
	s.Requested(true, closed)
	if !sessions.followedAfter(2, before) {
		t.Error("a request after the pause does not count")
	}
	close(closed)
	if sessions.followedAfter(2, before) {
		t.Error("a request of a closed connection counts")
	}
}

// A follower opens a new fetch session after any error of the old one.
func TestNewFetchSessionKeepsTheEvidenceOfTheOldOne(t *testing.T) {
	before, followed := time.Unix(100, 0), time.Unix(200, 0)
	var sessions followerSessions
	var old, second, third, fourth FollowerSession
	old.Responding(followed)
	old.Requested(true, nil)
	for _, s := range []*FollowerSession{&old, &second, &third} {
		sessions.set(2, s)
		if !sessions.followedAfter(2, before) || sessions.followedAfter(2, followed) {
			t.Fatal("a new session has changed the evidence")
		}
	}
	sessions.remove(&third)
	sessions.set(2, &fourth)
	if sessions.followedAfter(2, before) {
		t.Error("evidence from before the follower dropped the partition counts")
	}
}

// Without another replica, no other node can lead, so the lease is irrelevant.
func TestALeaseDoesNotMatterToASingleReplica(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always")
		id := kafkaproto.TopicPartition{Topic: c.topicOn("alone", 1)}
		c.nodes[1].leaseExpired.Store(true)
		c.mustProduce(id, "one")
	})
}
