package quorum

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// listed is a node whose configuration has addresses only.
type listed struct {
	*testNode
	l      net.Listener
	opened chan error
	q      *Quorum
	log    *capturedLog
}

// newListed creates a node with its own listener. Its list of servers is set before it opens.
func newListed(t *testing.T, id int32) *listed {
	n := newTestNode(t, env.NewMem())
	n.id = id
	return &listed{testNode: n, l: bubble.Listen(t), opened: make(chan error, 1), log: &capturedLog{}}
}

func (n *listed) address() string { return n.l.Addr().String() }

// start opens the quorum in the background. The list is as in controller.quorum.bootstrap.servers.
func (n *listed) start(ctx context.Context, list ...string) {
	o := n.options(n.l)
	n.configure(&o, list)
	n.startWith(ctx, o)
}

func (n *listed) startWith(ctx context.Context, o Options) {
	go func() {
		q, err := Open(ctx, o)
		n.q = q
		if err == nil {
			n.t.Cleanup(func() { _ = q.Close() })
		}
		n.opened <- err
	}()
}

func (n *listed) configure(o *Options, list []string) {
	o.Logger = newHeardLogger(n.log)
	o.Servers = list
	for _, address := range list {
		if address != n.l.Addr().String() {
			o.Join = append(o.Join, address)
		}
	}
}

// up waits until a node is ready.
func (n *listed) up() *Quorum {
	n.t.Helper()
	if err := <-n.opened; err != nil {
		n.t.Fatalf("node %d: %v", n.id, err)
	}
	return ready(n.t, n.q)
}

func newListedThree(t *testing.T) (nodes []*listed, list []string) {
	for id := range int32(3) {
		n := newListed(t, id+1)
		nodes, list = append(nodes, n), append(list, n.address())
	}
	return nodes, list
}

// sameCluster checks that all nodes are voters of one cluster.
func sameCluster(t *testing.T, nodes ...*listed) {
	t.Helper()
	id := ""
	for _, n := range nodes {
		got := n.q.Image().ClusterID()
		if id == "" {
			id = got
		}
		members := n.q.raft.Load().GetConfiguration()
		if got != id || members.Error() != nil || len(members.Configuration().Servers) != 3 {
			t.Errorf("node %d is of cluster %s with %v, not of %s", n.id, got, members.Configuration().Servers, id)
		}
	}
}

func TestListedNodesBootstrapOneCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		for i, n := range nodes {
			mine := slices.Clone(list)
			slices.Reverse(mine[i:]) // the order does not matter
			n.start(t.Context(), mine...)
		}
		for _, n := range nodes {
			n.up()
		}
		sameCluster(t, nodes...)
	})
}

func TestBootstrapWaitsForAllInitialVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		for _, n := range nodes[:2] {
			n.start(t.Context(), list...)
		}
		_ = nodes[2].l.Close()
		awaitLine(t, nodes[0].log, "no response from "+list[2], 1)
		awaitLine(t, nodes[1].log, "controller.quorum.voters", 1)
		nodes[2].l = listenAt(t, list[2])
		dropProbes(t, nodes[2].l, 3, nodes[0].id, nodes[1].id)
		for _, n := range nodes[:2] {
			select {
			case err := <-n.opened:
				t.Fatalf("node %d founded a cluster without node 3: %v", n.id, err)
			default:
			}
		}
		nodes[2].start(t.Context(), list...)
		for _, n := range nodes {
			n.up()
		}
		sameCluster(t, nodes...)
	})
}

// dropProbes closes connections to l without a response, until each of the nodes has probed it the given number of
// times.
func dropProbes(t *testing.T, l net.Listener, rounds int, nodes ...int32) {
	t.Helper()
	stop := context.AfterFunc(testContext(t), func() { _ = l.Close() })
	defer stop()
	probes := map[int32]int{}
	for slices.ContainsFunc(nodes, func(id int32) bool { return probes[id] < rounds }) {
		c, err := l.Accept()
		if err != nil {
			t.Fatalf("probes by node: %v, want %d from each of %v: %v", probes, rounds, nodes, err)
		}
		if h, err := readHello(c); err == nil && h.Purpose == purposeProbe {
			probes[h.NodeID]++
		}
		_ = c.Close()
	}
}

func TestBootstrapWaitCanBeCancelled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		ctx, cancel := context.WithCancelCause(t.Context())
		_, _ = nodes[1].l.Close(), nodes[2].l.Close()
		nodes[0].start(ctx, list...)
		awaitLine(t, nodes[0].log, "waiting for all initial voters", 1)
		cancel(os.ErrProcessDone)
		if err := <-nodes[0].opened; !errors.Is(err, os.ErrProcessDone) || !strings.Contains(err.Error(), "no response from") {
			t.Error(err)
		}
	})
}

func TestDifferentVoterListsPreventBootstrap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		ctx, cancel := context.WithCancel(t.Context())
		nodes[0].start(ctx, list...)
		nodes[1].start(ctx, list...)
		nodes[2].start(ctx, list[1:]...)
		awaitLine(t, nodes[0].log, "node 3 at "+list[2]+" has a different node list", 1)
		awaitLine(t, nodes[2].log, "node 2 at "+list[1]+" has a different node list", 1)
		cancel()
		for _, n := range nodes {
			if err := <-n.opened; err == nil {
				t.Errorf("node %d founded a cluster", n.id)
			}
		}
	})
}

func TestBootstrapRejectsNodeListedTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newListed(t, 1)
		_, port, _ := net.SplitHostPort(n.address())
		n.start(t.Context(), n.address(), "localhost:"+port)
		if err := <-n.opened; err == nil || !strings.Contains(err.Error(), "list each node once") {
			t.Error(err)
		}
	})
}

func TestNodeRecognizesItsAliasInServerList(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		for i, n := range nodes {
			o := n.options(n.l)
			n.configure(&o, list)
			o.Join, o.Advertise = list, []string{"a", "b", "c"}[i]+".example.com:9093"
			go func() {
				q, err := Open(t.Context(), o)
				n.q = q
				if err == nil {
					t.Cleanup(func() { _ = q.Close() })
				}
				n.opened <- err
			}()
		}
		for _, n := range nodes {
			n.up()
		}
		sameCluster(t, nodes...)
		for _, s := range nodes[0].q.raft.Load().GetConfiguration().Configuration().Servers {
			if !slices.Contains(list, string(s.Address)) {
				t.Errorf("%s is known at %s, not as the list has it", s.ID, s.Address)
			}
		}
	})
}

func TestUnlistedNodeJoinsInsteadOfBootstrapping(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		unlisted := newListed(t, 4)
		unlisted.start(t.Context(), list...)
		if err := <-unlisted.opened; err != nil { // it waits for a cluster in WaitReady
			t.Fatal(err)
		}
		if unlisted.q.hasRaftState() {
			t.Error("it founded a cluster alone")
		}
		for _, n := range nodes {
			n.start(t.Context(), list...)
		}
		for _, n := range nodes {
			n.up()
		}
		if id := ready(t, unlisted.q).Image().ClusterID(); id != nodes[0].q.Image().ClusterID() {
			t.Errorf("it is of cluster %s", id)
		}
	})
}

// Two of three nodes restart, and have not applied their cluster ID yet, when the third starts with an empty disk.
func TestEmptyDiskDoesNotBootstrapBesideMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		for _, n := range nodes {
			n.start(t.Context(), list...)
		}
		for _, n := range nodes {
			n.up()
		}
		id := nodes[0].q.Image().ClusterID()
		for _, n := range nodes {
			if err := n.q.Close(); err != nil {
				t.Fatal(err)
			}
		}
		nodes[0].l = listenAt(t, list[0])
		nodes[0].start(t.Context(), list...)
		if err := <-nodes[0].opened; err != nil { // alone it cannot become the leader
			t.Fatal(err)
		}
		replaced := newListed(t, 3)
		_ = replaced.l.Close()
		replaced.l = listenAt(t, list[2])
		replaced.change = func(o *Options) { o.DirectoryID = [16]byte{33} }
		replaced.start(t.Context(), list...)
		if err := <-replaced.opened; err != nil {
			t.Fatal(err)
		}
		if replaced.q.hasRaftState() {
			t.Error("it founded a cluster with members of another")
		}
		nodes[1].l = listenAt(t, list[1])
		nodes[1].start(t.Context(), list...)
		for _, q := range []*Quorum{nodes[1].up(), ready(t, replaced.q)} {
			if q.Image().ClusterID() != id {
				t.Errorf("node %d is of cluster %s, not %s", q.options.NodeID, q.Image().ClusterID(), id)
			}
		}
	})
}

// One initial voter has written the initial configuration, and the others crashed before they had.
func TestBootstrapResumesAfterCrash(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		for _, n := range nodes {
			n.start(t.Context(), list...)
		}
		for _, n := range nodes {
			n.up()
		}
		for _, n := range nodes {
			if err := n.q.Close(); err != nil {
				t.Fatal(err)
			}
		}
		// Node 1 keeps the first configuration alone; 2 and 3 have nothing, under the same directory ids.
		first := newTestNode(t, env.NewMem())
		members := nodes[0].q
		s, err := openStore("data/raft/store", newFullFS(first.fs.VFS(), nil), newFatal(nil, members.options.Logger))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.bootstrap(firstConfiguration(nodes, list)); err != nil {
			t.Fatal(err)
		}
		if err := s.close(); err != nil {
			t.Fatal(err)
		}
		for i, n := range nodes {
			n.fs = env.NewMem()
			if i == 0 {
				n.fs = first.fs
			}
			n.l = listenAt(t, list[i])
			n.start(t.Context(), list...)
		}
		for _, n := range nodes {
			n.up()
		}
		sameCluster(t, nodes...)
	})
}

func firstConfiguration(nodes []*listed, list []string) (c raft.Configuration) {
	for i, n := range nodes {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: n.q.id, Address: raft.ServerAddress(list[i])})
	}
	return c
}

func TestBootstrapReportsDifferentClusterIDs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, list := newListedThree(t)
		ctx, cancel := context.WithCancel(t.Context())
		for i, n := range nodes {
			n.change = func(o *Options) { o.ClusterID = []string{"one id", "one id", "another"}[i] }
			n.start(ctx, list...)
		}
		for _, n := range nodes {
			awaitLine(t, n.log, "CLUSTER_ID", 1)
		}
		awaitLine(t, nodes[2].log, "has cluster id one id, but this node has cluster id another", 1)
		cancel()
		for _, n := range nodes {
			if err := <-n.opened; err == nil {
				t.Errorf("node %d founded a cluster", n.id)
			}
		}
	})
}

func TestConfiguredClusterIDIsKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, id := range []string{"MkU3OEVBNTcwNTJENDM2Qg", "any text = fine"} {
			n := newTestNode(t, env.NewMem())
			n.change = func(o *Options) { o.ClusterID = id }
			if got := ready(t, n.open()).Image().ClusterID(); got != id {
				t.Errorf("%q became %q", id, got)
			}
		}
	})
}
