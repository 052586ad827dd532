package quorum

import (
	"context"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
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
