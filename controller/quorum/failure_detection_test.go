package quorum

import (
	"context"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
)

// awaitImage waits until a node's image satisfies a condition, and returns that image. Quorum.Image is then at least as new.
func awaitImage(t *testing.T, q *Quorum, what string, fits func(*controller.Image) bool) *controller.Image {
	t.Helper()
	seen := make(chan *controller.Image, 1)
	q.Watch(func(img *controller.Image, _ controller.Changes) {
		if fits(img) {
			select {
			case seen <- img:
			default:
			}
		}
	})
	select {
	case img := <-seen:
		if err := q.feed.wait(testContext(t), img.LastIndex()); err != nil { // Image advances only after the watchers have returned
			t.Fatal(err)
		}
		return img
	case <-testContext(t).Done():
		t.Fatalf("node %d never saw %s", q.options.NodeID, what)
		return nil
	}
}

func fenced(id int32) func(*controller.Image) bool {
	return func(img *controller.Image) bool {
		b, ok := img.Broker(id)
		return ok && b.Fenced
	}
}

// beat sends a heartbeat for a node's broker over its heartbeat connection.
func beat(t *testing.T, q *Quorum, epoch int64) controller.BrokerHeartbeatResult {
	t.Helper()
	return submit[controller.BrokerHeartbeatResult](t, q, controller.BrokerHeartbeat{ID: q.options.NodeID, Epoch: epoch})
}

func TestDeadBrokerIsFencedBeforeSessionTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, follower := leaderOf(t, quorums), followerOf(t, quorums)
		beat(t, leader, register(t, leader, 1))
		beat(t, follower, register(t, follower, 1))
		if err := follower.Close(); err != nil {
			t.Fatal(err)
		}
		awaitImage(t, leader, "the dead broker fenced", fenced(follower.options.NodeID))
		if fenced(leader.options.NodeID)(leader.Image()) {
			t.Error("the other broker was fenced too")
		}
	})
}

func TestBrokerThatDiesBeforeItsFirstHeartbeatIsFenced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, false)
		register(t, c.follower.q.Load(), 2)
		c.powerOff(c.follower)
		time.Sleep(time.Second)
		if c.leader.q.Load().Image().Active(c.follower.node.id) {
			t.Error("the broker is not fenced")
		}
	})
}

func TestBrokerThatDiesWhileItIsUnfencedIsFencedAgain(t *testing.T) {
	for _, command := range []string{"unfence", "heartbeat"} {
		bubble.Run(t, command, func(t *testing.T) {
			c := openLeasedCluster(t, false)
			id, q, leader := c.follower.node.id, c.follower.q.Load(), c.leader.q.Load()
			epoch := c.epochs[c.follower]
			submit[any](t, leader, controller.FenceBroker{ID: id, Epoch: epoch})
			for _, h := range c.hosts {
				h.stalled.Store(time.Now().Add(500 * time.Millisecond).UnixNano())
			}
			commands := map[string]controller.Command{
				"unfence": controller.UnfenceBroker{ID: id, Epoch: epoch}, "heartbeat": controller.BrokerHeartbeat{ID: id, Epoch: epoch},
			}
			before := leader.LatestImage().LastIndex()
			go func() { _, _ = q.Submit(t.Context(), commands[command]) }()
			time.Sleep(100 * time.Millisecond)
			c.powerOff(c.follower)
			time.Sleep(2 * time.Second)
			if img := leader.Image(); img.Active(id) || img.LastIndex() < before+2 {
				t.Errorf("after %d entries, the broker is active: %v", img.LastIndex()-before, img.Active(id))
			}
		})
	}
}

// The kernel resets a dead process's connection if that has unread data, and each connection is read by its own goroutine.
func TestEventsOfADeadBrokersConnectionsCountInAnyOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		d := &leaderOf(t, quorums).failures
		s := suspect{id: 9, disconnected: true}
		closed := func() { d.connectionEnded(s.id, io.EOF) }
		reset := func() { d.connectionEnded(s.id, syscall.ECONNRESET) }
		heartbeat := func() { d.received(s.id) }
		pause := func() { time.Sleep(2 * endingSkew) }
		for name, c := range map[string]struct {
			events []func()
			want   bool
		}{
			"its last heartbeat is read late":  {[]func(){closed, heartbeat, reset}, true},
			"the close is read late":           {[]func(){reset, func() { time.AfterFunc(endingSkew/2, closed) }}, true},
			"only a reset":                     {[]func(){heartbeat, reset}, false},
			"an unrelated close before":        {[]func(){closed, pause, reset}, false},
			"a ping on another connection":     {[]func(){closed, pause, heartbeat}, false},
			"a new connection after the close": {[]func(){closed, func() { d.connected(s.id) }}, false},
		} {
			s.id++
			for _, event := range c.events {
				event()
			}
			if got := d.awaitBreak(s); got != c.want {
				t.Errorf("%s: awaitBreak returns %v", name, got)
			}
		}
	})
}

// A voter can fence the dead controller's broker only if it has seen a connection from that node close.
func TestControllerConnectsToAVoterAsSoonAsItReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, false)
		leader, voter := c.leader.q.Load(), c.follower.q.Load()
		c.network.Disconnect(faultynet.Rejecting, func(f faultynet.Flow) bool { return f.Dialer == c.leader.node.id && touching(c.follower)(f) })
		time.Sleep(maxReconnect * 3 / 2) // early in the controller's first long backoff
		c.network.Heal()
		voter.stream.standby.link(leader.id).close() // the voter connects, as after its start
		time.Sleep(100 * time.Millisecond)
		if leader.stream.standby.link(voter.id) == nil {
			t.Error("the controller has no link to the voter")
		}
	})
}

func TestBrokerThatDiesWithTheActiveControllerIsFencedByTheNext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		first := leaderOf(t, quorums)
		var payload []*Quorum
		for _, q := range quorums {
			beat(t, q, register(t, q, 1))
			if q != first {
				payload = append(payload, q)
			}
		}
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		for _, q := range payload {
			awaitImage(t, q, "the dead controller's broker fenced", fenced(first.options.NodeID))
		}
		img := payload[0].Image()
		if fenced(payload[0].options.NodeID)(img) || fenced(payload[1].options.NodeID)(img) {
			t.Error("a broker that lives was fenced")
		}
	})
}

// A broken connection proves nothing while the process still listens.
func TestBrokenConnectionDoesNotFenceListeningBroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, follower := leaderOf(t, quorums), followerOf(t, quorums)
		epoch := register(t, follower, 1)
		beat(t, follower, epoch)
		follower.forwarder.heartbeats.mu.Lock()
		l := follower.forwarder.heartbeats.current
		follower.forwarder.heartbeats.mu.Unlock()
		if l == nil {
			t.Skip("the leader moved meanwhile")
		}
		l.close()
		if leader.failures.isDead(suspect{server: string(follower.id), address: follower.options.Advertise}) {
			t.Error("a node that listens was taken for dead")
		}
		if a := beat(t, follower, epoch); a.Fenced {
			t.Error("fenced")
		}
	})
}

// A leader without a majority must not acknowledge a heartbeat, because the response grants a lease.
func TestHeartbeatIsNotAcknowledgedWithoutMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader := leaderOf(t, quorums)
		epoch := register(t, leader, 1)
		beat(t, leader, epoch)
		for _, q := range quorums {
			if q != leader {
				if err := q.Close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(time.Millisecond) // a response confirms the leader for the instant of its request
		before := leader.Lease()
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := leader.Submit(ctx, controller.BrokerHeartbeat{ID: leader.options.NodeID, Epoch: epoch})
		if err == nil || !leader.Lease().Equal(before) {
			t.Errorf("returned %v, and the lease moved by %v", err, leader.Lease().Sub(before))
		}
	})
}

func TestLeaseCountsFromTheSendingOfTheHeartbeat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		for _, q := range []*Quorum{leaderOf(t, quorums), followerOf(t, quorums)} {
			if !q.Lease().IsZero() {
				t.Error("a lease before the first registration")
			}
			epoch := register(t, q, 1)
			time.Sleep(time.Millisecond) // so that each renewal moves the lease
			before := time.Now()
			beat(t, q, epoch)
			end := q.Lease()
			if end.Before(before.Add(time.Hour)) || end.After(time.Now().Add(time.Hour)) {
				t.Errorf("lease until %v from now", time.Until(end))
			}
			time.Sleep(time.Millisecond)
			if a := submit[controller.BrokerHeartbeatResult](t, q, controller.BrokerHeartbeat{ID: q.options.NodeID, Epoch: epoch, WantFenced: true}); !a.Fenced || !q.Lease().Equal(end) {
				t.Errorf("a fenced broker's lease moved")
			}
		}
	})
}
