package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// A node with an empty directory and no peers in its configuration bootstraps a cluster. But the first node of a cluster that grew by
// --join has the same configuration after it has lost its disk. Only the other members can tell the two apart: they keep calling its
// address and ask for its node id with the old directory id. Such a call is a claim.
//
//  1. Members redial an address that refuses connections several times within claimWindow.
//  2. The new node listens for claimWindow before it bootstraps. After a claim it stops, and its directory stays empty.
//  3. A later claim stops a node that is still its cluster's only member, if this process has bootstrapped that cluster or the
//     caller is authenticated. Otherwise it is logged. Topics do not count: the old cluster's producers create them at once.
//  4. A node that was stopped listens for claimRecheck at its next start, so that an automatic restart does not open a new gap.
//  5. A member that starts after the new node claims it, and starts without it.

const (
	claimRecheck = 3 * time.Second
	claimedFile  = "claimed"

	redialsPerWindow = 4
)

// claimWindow is short on the loopback interface, where calls take no time and a quick first start matters.
func claimWindow(address string) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		return 40 * time.Millisecond
	}
	return 500 * time.Millisecond
}

// claims detects that another cluster has this node as a member.
type claims struct {
	q            *Quorum
	waiting      atomic.Bool // the start listens for claims
	bootstrapped atomic.Bool // this process has bootstrapped alone
	redialUntil  sync.Map    // time.Time by server id, while a goroutine redials it
}

// alone reports whether the configuration names no other node.
func (c *claims) alone() bool { return c.q.options.FixedAddress && len(c.q.others()) == 0 }

// await listens for claims before raft starts.
func (c *claims) await(ctx context.Context) error {
	q := c.q
	_, claimed, err := readMarker(&q.options, claimedFile)
	if err != nil {
		return err
	}
	if c.alone() && (claimed || !q.member()) && len(q.follower.remembered()) == 0 {
		window := claimWindow(q.options.Advertise)
		if claimed {
			window = claimRecheck
		}
		c.waiting.Store(true)
		defer c.waiting.Store(false)
		if err := errors.Join(q.sleep(ctx, window), q.stream.fence.err()); err != nil {
			return err
		}
		c.bootstrapped.Store(!q.member())
	}
	return removeMarker(&q.options, claimedFile)
}

// check handles a caller's hello, which may be a claim.
func (c *claims) check(caller hello, authenticated bool) {
	q := c.q
	wanted := raft.ServerID(caller.Wanted)
	waiting := c.waiting.Load()
	if !sameNode(wanted, q.id) || !c.alone() || wanted == q.id && (!waiting || q.member()) {
		return
	}
	members := len(q.servers())
	bootstrapped := c.bootstrapped.Load()
	if members > 1 || members == 0 && !waiting && !bootstrapped {
		return // a stale caller, or raft has not started yet
	}
	remedy := "Start it with --join (controller.quorum.bootstrap.servers) set to a running member, or with all voters in controller.quorum.voters"
	if q.member() {
		remedy = "It has bootstrapped a separate cluster: move its data directories away. " + remedy
	}
	err := fmt.Errorf("node %d is a member of an existing cluster, but its data directory is new or not mounted: node %d of cluster %q addresses it as %q. %s",
		q.options.NodeID, caller.NodeID, caller.ClusterID, caller.Wanted, remedy)
	if waiting || bootstrapped || authenticated {
		q.stream.fence.stop(claimedFile, err)
	} else if _, due := q.stream.repeats.allow(claimedFile); due {
		q.options.Logger.Error("possible split cluster, reported by an unauthenticated caller", "error", err)
	}
}

// claimAtStart claims a node of another cluster that has responded at a configured address, if it has the node id and address of a
// member. It reports whether that is so and the other voters are a majority without it.
func (c *claims) claimAtStart(address string, foreign hello) (bool, error) {
	q := c.q
	members, err := q.storedMembers()
	i := slices.IndexFunc(members, func(s raft.Server) bool { return s.ID != q.id && sameNode(s.ID, raft.ServerID(foreign.serverID())) })
	if err != nil || i < 0 {
		return false, err
	}
	stored := string(members[i].Address)
	conn, response, err := q.stream.call(stored, string(members[i].ID), purposeProbe, foundingProbeTimeout)
	if err == nil {
		_ = conn.Close()
	}
	if stored != address && response.serverID() != foreign.serverID() {
		return false, nil
	}
	q.options.Logger.Error("possible split cluster: a member responds with another cluster id", "node", foreign.NodeID, "address", address,
		"cluster", foreign.ClusterID, "fix", "restart that node with its original disk, or with an empty data directory and --join, which discards the records that it has now")
	return members[i].Suffrage != raft.Voter || len(votersOf(members)) > 2, nil
}

// redial calls a member whose address has refused a connection, until a process listens there or raft stops trying.
func (c *claims) redial(server, address string) {
	if _, running := c.redialUntil.Swap(server, time.Now().Add(c.q.options.Timeouts.withDefaults().redial())); running {
		return
	}
	c.q.spawn(func() {
		defer c.redialUntil.Delete(server)
		for c.q.stream.pause(claimWindow(address) / redialsPerWindow) {
			conn, _, err := c.q.stream.call(address, server, purposeProbe, probeTimeout)
			if err == nil {
				_ = conn.Close()
			}
			until, _ := c.redialUntil.Load(server)
			if !errors.Is(err, syscall.ECONNREFUSED) || time.Now().After(until.(time.Time)) {
				return
			}
		}
	})
}
