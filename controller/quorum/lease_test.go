package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
)

// leasedCluster is a quorum of three with a registered broker on each node, behind a network that a test can break.
type leasedCluster struct {
	*faultRun
	leader, follower, other *faultHost
	epochs                  map[*faultHost]int64
}

func openLeasedCluster(t *testing.T, noFastFencing bool) leasedCluster {
	c := leasedCluster{faultRun: newFaultRun(t, 1), epochs: map[*faultHost]int64{}}
	c.turbulence.maxDelay = time.Millisecond
	c.bootstrap(3, func(o *Options) { o.NoFastFencing = noFastFencing })
	t.Cleanup(c.close)
	for _, h := range c.hosts {
		c.epochs[h] = register(t, ready(t, h.q.Load()), 1)
		if h.q.Load().leader.isActiveController() {
			c.leader = h
		} else {
			c.follower, c.other = h, c.follower
		}
	}
	time.Sleep(time.Second) // for the standby connections
	for _, h := range c.hosts {
		c.heartbeat(h)
	}
	return c
}

func (c leasedCluster) heartbeat(h *faultHost) {
	submit[any](c.t, h.q.Load(), controller.BrokerHeartbeat{ID: h.node.id, Epoch: c.epochs[h]})
}

// resetConnectionsFrom puts a host behind a firewall, which ends only the controller's side of its connections.
func (c leasedCluster) resetConnectionsFrom(h *faultHost, firewall faultynet.Fault) {
	c.network.Set(firewall, touching(h))
	for _, s := range c.leader.q.Load().inbound.list() {
		if s.caller.NodeID == h.node.id {
			_ = s.conn.SetReadDeadline(time.Now()) // like a reset, it ends the reading with another error than EOF
		}
	}
}

func (c leasedCluster) expectLease(h *faultHost, valid bool) {
	c.t.Helper()
	if q := h.q.Load(); q.Lease().After(time.Now()) != valid || q.LeaseSuspended() == valid {
		c.t.Fatalf("node %d: the lease ends at %v, suspended: %v, want valid: %v", h.node.id, q.Lease(), q.LeaseSuspended(), valid)
	}
}

func TestLeaseIsSuspendedBeforeARejectingBrokerIsFenced(t *testing.T) {
	for _, role := range []string{"follower", "controller"} {
		bubble.Run(t, role, func(t *testing.T) {
			c := openLeasedCluster(t, false)
			cut := map[string]*faultHost{"follower": c.follower, "controller": c.leader}[role]
			c.network.Disconnect(faultynet.Rejecting, touching(cut))
			synctest.Wait()
			c.expectLease(cut, false)
			awaitImage(t, c.other.q.Load(), "fencing", func(img *controller.Image) bool { return !img.Active(cut.node.id) })
			c.expectLease(cut, false)
			c.expectLease(c.other, role == "follower") // the previous controller may have proposed its fencing too
			c.heartbeat(c.other)
			c.expectLease(c.other, true)

			c.network.Set(faultynet.None, touching(cut))
			time.Sleep(time.Second)
			c.heartbeat(cut)
			c.expectLease(cut, true)
		})
	}
}

func TestLeaseIgnoresTheConnectionToAnotherFollower(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, false)
		c.powerOff(c.other)
		synctest.Wait()
		c.expectLease(c.follower, true)
		c.expectLease(c.leader, true)
	})
}

func TestWithoutFastFencingARejectingBrokerKeepsItsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, true)
		c.network.Disconnect(faultynet.Rejecting, touching(c.follower))
		time.Sleep(3 * time.Second)
		c.expectLease(c.follower, true)
		if !c.leader.q.Load().Image().Active(c.follower.node.id) {
			t.Error("the broker was fenced before its session has expired")
		}
	})
}

// A firewall resets only the controller's side, so the broker would keep writing while it is replaced.
func TestBrokerWhoseConnectionsAreResetKeepsItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, false)
		leader := c.leader.q.Load()
		c.resetConnectionsFrom(c.follower, faultynet.Rejecting)
		time.Sleep(3 * time.Second)
		if !leader.Image().Active(c.follower.node.id) {
			t.Error("the broker was fenced before its session has expired")
		}
	})
}

func TestNewControllerWaitsForTheSessionOfABrokerThatItCouldNotReach(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := openLeasedCluster(t, false)
		b, next := c.follower, c.other
		c.network.Disconnect(faultynet.Rejecting, func(f faultynet.Flow) bool { return touching(b)(f) && touching(next)(f) })
		time.Sleep(3 * time.Second)
		c.heartbeat(b)
		nq := next.q.Load()
		if err := c.leader.q.Load().raft.Load().LeadershipTransferToServer(nq.id, raft.ServerAddress(nq.options.Advertise)).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if !nq.leader.isActiveController() || !nq.Image().Active(b.node.id) {
			t.Error("the broker was fenced while it took the previous controller for the leader")
		}
	})
}

// The command that fences a broker waits behind a slow batch, and the broker's next heartbeat overtakes it.
func TestBrokerThatRenewsItsLeaseIsNotFencedLate(t *testing.T) {
	for _, connection := range []string{"stays open", "is reset", "is reset while another opens"} {
		bubble.Run(t, "its new connection "+connection, func(t *testing.T) {
			c := openLeasedCluster(t, false)
			leader := c.leader.q.Load()
			c.leader.stalled.Store(time.Now().Add(time.Second).UnixNano())
			go func() { _ = createTopic(leader, t.Context(), "slow") }()
			synctest.Wait()
			c.network.Disconnect(faultynet.Rejecting, func(f faultynet.Flow) bool { return f.From == c.leader.node.id && f.To == c.follower.node.id })
			time.Sleep(300 * time.Millisecond)
			c.network.Set(faultynet.None, touching(c.follower))
			c.heartbeat(c.follower)
			if connection != "stays open" {
				c.resetConnectionsFrom(c.follower, faultynet.Dropping) // so the broker notices nothing, and starts no election
			}
			if connection == "is reset while another opens" {
				synctest.Wait()
				leader.failures.connected(c.follower.node.id)
			}
			time.Sleep(3 * time.Second)
			if !leader.Image().Active(c.follower.node.id) {
				t.Errorf("the broker was fenced after its heartbeat, with %v of its lease left", time.Until(c.follower.q.Load().Lease()))
			}
		})
	}
}
