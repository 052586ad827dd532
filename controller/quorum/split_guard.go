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

// The split guard keeps a node that has lost its disk from bootstrapping a second cluster.
//
// A node with an empty directory and no peers in its configuration bootstraps a cluster of one. But the first node of a
// cluster that grew by --join is in exactly that state after it has lost its disk, and it cannot distinguish this from
// a first start. Only the other members can: they keep connecting to its address, with a hello that names its node ID
// and its old directory ID. Such a hello is a membership notice.
//
//  1. When an address refuses connections, the members redial it several times per noticeWindow (redial).
//  2. The new node listens for noticeWindow before it bootstraps (await). After a notice it stops, and its Raft log stays
//     empty.
//  3. A later notice stops a node that is still its cluster's only member, if this process has bootstrapped that cluster
//     or the caller may act as a node (check). Otherwise it is only logged. Existing topics do not exempt the node,
//     because the old cluster's producers create them at once.
//  4. A node that was stopped listens for noticeRecheck at its next start, so that an automatic restart does not open a
//     new gap.
//  5. A member that starts after the new node notifies it, and then starts without it (notifyAtStart).
//
// For example, nodes 2 and 3 have joined node 1, whose server ID is 1.A. Node 1 restarts on an empty disk as 1.B. While
// it waits, node 2 connects and requests 1.A. Node 1 exits with an error that recommends --join, instead of serving an
// empty cluster to the clients of the real one.

const (
	noticeRecheck = 3 * time.Second
	noticedFile   = "claimed"

	redialsPerWindow = 4
)

// noticeWindow returns how long a new node at this address listens for notices. It is short on the loopback interface,
// where latency is negligible and a quick first start matters.
func noticeWindow(address string) time.Duration {
	host, _, _ := net.SplitHostPort(address)
	if host == "localhost" || net.ParseIP(host).IsLoopback() {
		return 40 * time.Millisecond
	}
	return 500 * time.Millisecond
}

// splitGuard detects that another cluster has this node as a member.
type splitGuard struct {
	q            *Quorum
	waiting      atomic.Bool // await is listening for notices
	bootstrapped atomic.Bool // this process has bootstrapped a cluster of one
	redialUntil  sync.Map    // server ID -> time.Time, while a goroutine redials that server
}

// alone reports whether notices apply to this node: it has a fixed address by which a cluster may know it, and its
// configuration names no other node.
func (c *splitGuard) alone() bool { return c.q.options.FixedAddress && len(c.q.seedAddresses()) == 0 }

// await listens for notices before Raft starts (steps 2 and 4), and returns an error after one. It waits only if the
// node is about to bootstrap alone or got a notice in its last run. A former metadata follower never bootstraps, so it
// does not wait.
func (c *splitGuard) await(ctx context.Context) error {
	q := c.q
	_, noticed, err := readMarker(&q.options, noticedFile)
	if err != nil {
		return err
	}
	if c.alone() && (noticed || !q.hasRaftState()) && len(q.follower.storedAddresses()) == 0 {
		window := noticeWindow(q.options.Advertise)
		if noticed {
			window = noticeRecheck
		}
		c.waiting.Store(true)
		defer c.waiting.Store(false)
		if err := errors.Join(q.sleep(ctx, window), q.stream.fence.err()); err != nil {
			return err
		}
		c.bootstrapped.Store(!q.hasRaftState())
	}
	return removeMarker(&q.options, noticedFile)
}

// check inspects a caller's hello, and stops this node if it is a notice (steps 2 and 3). A hello is not a notice in
// these cases:
//
//   - It names another node ID, or none.
//   - Notices do not apply to this node (alone).
//   - It names this node's current server ID, as all ordinary traffic does. The exception is a node that is waiting to
//     bootstrap: a caller that already knows its server ID shows that it has lost its Raft directory but kept its
//     directory ID.
//   - This node's cluster has other members, so it is the caller that is out of date.
//   - This node has restarted with a log, but Raft has not loaded the members yet.
//
// A cluster that was bootstrapped in an earlier run stops only for a trusted caller: one that is authenticated, or that may change the
// metadata anyway because the nodes do not authenticate. Otherwise any host that reaches the port could stop a secured node.
func (c *splitGuard) check(caller hello, trusted bool) {
	q := c.q
	wanted := raft.ServerID(caller.Wanted)
	waiting := c.waiting.Load()
	if !sameNode(wanted, q.id) || !c.alone() || wanted == q.id && (!waiting || q.hasRaftState()) {
		return
	}
	members := len(q.servers())
	bootstrapped := c.bootstrapped.Load()
	if members > 1 || members == 0 && !waiting && !bootstrapped {
		return // a stale caller, or Raft has not started yet
	}
	remedy := "Start it with --join (controller.quorum.bootstrap.servers) set to a running member, or with all voters in controller.quorum.voters"
	if q.hasRaftState() {
		remedy = "It has bootstrapped a separate cluster: move its data directories away. " + remedy +
			". To keep the separate cluster instead, stop the other cluster's nodes, or give this node another cluster.listener (--cluster-listen)"
	}
	err := fmt.Errorf("node %d is a member of an existing cluster, but its data directory is new or not mounted: node %d of cluster %q addresses it as %q. %s",
		q.options.NodeID, caller.NodeID, caller.ClusterID, caller.Wanted, remedy)
	if waiting || bootstrapped || trusted {
		q.stream.fence.stop(noticedFile, err)
	} else if _, due := q.stream.repeats.allow(noticedFile); due {
		q.options.Logger.Error("possible split cluster, reported by an unauthenticated caller", "error", err)
	}
}

// notifyAtStart implements step 5. It is called when a node of another cluster has responded at a configured address,
// which normally fails the start. If that node has the node ID of a member and is found at the member's stored address,
// it is a member that has lost its disk, and the probe of that address notifies it.
//
// notifyAtStart then reports whether this node may start anyway. That requires that the other voters are a majority
// without the notified node: it is an observer, or one of at least three voters.
func (c *splitGuard) notifyAtStart(address string, foreign hello) (bool, error) {
	q := c.q
	members, err := q.storedMembers()
	i := slices.IndexFunc(members, func(s raft.Server) bool { return s.ID != q.id && sameNode(s.ID, raft.ServerID(foreign.serverID())) })
	if err != nil || i < 0 {
		return false, err
	}
	stored := string(members[i].Address)
	conn, response, err := q.stream.dialPeer(stored, string(members[i].ID), purposeProbe, bootstrapProbeTimeout)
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

// redial probes a member whose address has refused a connection (step 1), because Raft's own retries are too far apart
// to fall into a noticeWindow. It continues until a process listens there, or until Raft stops dialing the member. Each
// call extends the deadline of the one goroutine that runs per server.
func (c *splitGuard) redial(server, address string) {
	if _, running := c.redialUntil.Swap(server, time.Now().Add(c.q.options.Timeouts.withDefaults().redial())); running {
		return
	}
	c.q.spawn(func() {
		defer c.redialUntil.Delete(server)
		for c.q.stream.pause(noticeWindow(address) / redialsPerWindow) {
			conn, _, err := c.q.stream.dialPeer(address, server, purposeProbe, probeTimeout)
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
