package quorum

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// stoppedQuorum grows a quorum from node 1 to size voters and stops it. It returns the nodes and their addresses.
func stoppedQuorum(t *testing.T, size int) (all []*testNode, addresses []string) {
	t.Helper()
	var running []*Quorum
	for i := range size {
		n := newTestNode(t, env.NewMem())
		n.id = int32(i + 1)
		q := reopen(t, n, bubble.Listen(t), addresses[:min(i, 1)]...)
		all = append(all, n)
		running = append(running, ready(t, q))
		addresses = append(addresses, q.options.Advertise)
	}
	awaitStoredVoters(t, running)
	for _, q := range slices.Backward(running) {
		_ = q.Close()
	}
	return all, addresses
}

func reopen(t *testing.T, n *testNode, l net.Listener, join ...string) *Quorum {
	t.Helper()
	o := n.options(l)
	o.Join = join
	q, err := Open(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = q.Close() })
	return q
}

// awaitStoredVoters waits until each node has all as voters, and itself with its current address.
func awaitStoredVoters(t *testing.T, all []*Quorum) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for _, q := range all {
		for !q.enrollment.joined() || len(votersOf(q.servers())) != len(all) {
			if time.Now().After(deadline) {
				t.Fatalf("%s at %s has the members %v", q.id, q.options.Advertise, q.servers())
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func TestAllAddressesChange(t *testing.T) {
	for _, change := range []string{"new", "swapped"} {
		bubble.Run(t, change, func(t *testing.T) {
			all, old := stoppedQuorum(t, 3)
			var running []*Quorum
			var join []string
			for i, n := range all {
				address := "127.0.0.1:0"
				if change == "swapped" {
					address = old[(i+1)%3]
				}
				l := listenAt(t, address)
				running = append(running, reopen(t, n, l, join...))
				join = []string{running[0].options.Advertise}
			}
			awaitStoredVoters(t, running)
		})
	}
}

func TestRecoveryKeepsAndFencesVoters(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		all, _ := stoppedQuorum(t, 5)
		if err := Recover(all[1].options(nil), []int32{9}, nil); err == nil {
			t.Error("an unknown node was kept")
		}
		err := Recover(all[1].options(nil), []int32{3}, func(plan Recovery) error {
			if !slices.Equal(plan.Fenced, []int32{1, 4, 5}) || !slices.Equal(plan.Observers, []int32{3}) {
				t.Errorf("plan: %+v", plan)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		survivor := ready(t, all[1].open())
		kept := ready(t, reopen(t, all[2], bubble.Listen(t), survivor.options.Advertise))
		submit[controller.RegisterBrokerResult](t, kept, controller.RegisterBroker{ID: 3, Incarnation: [16]byte{1}})
		if id := kept.Image().RecoveryID(); id == "" || id != survivor.Image().RecoveryID() {
			t.Errorf("the kept voter has recovery id %q", id)
		}
		o := all[0].options(bubble.Listen(t))
		o.Join = []string{kept.options.Advertise}
		old, err := Open(t.Context(), o)
		if err == nil {
			defer old.Close()
			err = old.WaitReady(testContext(t))
		}
		if err == nil || !strings.Contains(err.Error(), "this voter is fenced") {
			t.Errorf("an old voter: %v", err)
		}
	})
}

func TestRecoveryExceedsATermJumpThatTheSurvivorMissed(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := rollBackVoter(t, false)
		jumped := ready(t, quorums[0]).raft.Load().CurrentTerm()
		_ = quorums[0].Close()
		_ = quorums[2].Close()
		if err := Recover(nodes[1].options(nil), nil, func(Recovery) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if term := ready(t, nodes[1].reopen(quorums[1])).raft.Load().CurrentTerm(); term <= jumped {
			t.Errorf("the recovered quorum has term %d, the old one had %d", term, jumped)
		}
	})
}

// The members were down while the wiped node bootstrapped, and it has restarted before they return.
func TestMembersStopAWipedNodeThatHasRestarted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all, addresses := stoppedQuorum(t, 3)
		wiped := newTestNode(t, env.NewMem())
		wiped.change = func(o *Options) {
			o.FixedAddress = true
			o.DirectoryID = [16]byte{9}
		}
		if err := ready(t, reopen(t, wiped, listenAt(t, addresses[0]))).Close(); err != nil {
			t.Fatal(err)
		}
		q := ready(t, reopen(t, wiped, listenAt(t, addresses[0])))
		second, third := reopen(t, all[1], listenAt(t, addresses[1])), reopen(t, all[2], listenAt(t, addresses[2]))
		ready(t, second)
		ready(t, third)
		time.Sleep(time.Second)
		if err := q.stream.fence.err(); err == nil || !strings.Contains(err.Error(), "--join") {
			t.Errorf("the wiped node keeps running as a second cluster, or names no remedy: %v", err)
		}
	})
}

func TestCallerWithoutMetadataAccessStopsOnlyANewCluster(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		for _, established := range []bool{false, true} {
			n := newTestNode(t, env.NewMem())
			n.change = func(o *Options) { o.FixedAddress = true }
			q := ready(t, n.open())
			if established {
				_ = q.Close()
				q = ready(t, n.open())
			}
			q.stream.splitGuard.check(hello{NodeID: 2, ClusterID: "other", Wanted: serverID(1, [16]byte{9})}, false)
			if err := q.stream.fence.err(); (err == nil) != established {
				t.Errorf("established %v: %v", established, err)
			}
		}
	})
}

// Not parallel: another test could take the ports that are reused.
func TestMembersStopAWipedNodeThatStartedFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		all, addresses := stoppedQuorum(t, 3)
		all[0] = newTestNode(t, env.NewMem())
		all[0].change = func(o *Options) {
			o.FixedAddress = true
			o.DirectoryID = [16]byte{9}
		}
		var running []*Quorum
		for i, n := range all {
			l := listenAt(t, addresses[i])
			if i == 0 {
				running = append(running, ready(t, reopen(t, n, l)))
				continue
			}
			// A node passes the cluster id of its data directory.
			var cluster string
			_ = Recover(n.options(nil), nil, func(plan Recovery) error {
				cluster = plan.ClusterID
				return context.Canceled
			})
			if cluster == "" {
				t.Fatal("no stored cluster id")
			}
			n.change = func(o *Options) { o.ClusterID = cluster }
			running = append(running, reopen(t, n, l, addresses[0]))
		}
		ready(t, running[1])
		ready(t, running[2])
		if running[0].stream.fence.err() == nil {
			t.Error("the wiped node keeps running as a second cluster")
		}
	})
}

func TestSeparateRecoveriesDoNotMerge(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		all, _ := stoppedQuorum(t, 3)
		for _, n := range all[:2] {
			if err := Recover(n.options(nil), []int32{1, 2}, func(Recovery) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
		first := ready(t, all[0].open())
		second := ready(t, all[1].open())
		if conn, _, err := second.stream.dialPeer(first.options.Advertise, "", purposeRaft, time.Minute); err == nil {
			_ = conn.Close()
		}
		if err := second.stream.fence.err(); err == nil || !strings.Contains(err.Error(), "recovered twice") {
			t.Errorf("the second recovered node: %v", err)
		}
	})
}
