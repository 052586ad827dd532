package quorum

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// applyUncommitted makes a node apply a batch that no other node has.
func applyUncommitted(t *testing.T, q *Quorum) {
	t.Helper()
	base := q.LatestImage().LastIndex()
	batch := controller.Batch{Epoch: 1, Base: base, Events: []controller.Event{&controller.ProducerIDsAllocated{Next: 1000}}}
	if err := q.fsm.applyBatch(base+1, 1, batch.Encode(nil)); err != nil {
		t.Fatal(err)
	}
}

// commitDivergedBatch commits a batch whose base no node has applied.
func commitDivergedBatch(t *testing.T, leader *Quorum) {
	t.Helper()
	r := leader.raft.Load()
	batch := controller.Batch{Epoch: r.CurrentTerm(), Base: leader.LatestImage().LastIndex() + 1}
	if err := r.Apply(batch.Encode(nil), 0).Error(); err != nil {
		t.Fatal(err)
	}
}

// restartingNode restarts its quorum when that has diverged, as the server does.
type restartingNode struct {
	*testNode
	q     *Quorum
	stops chan error
}

func openRestartingNodes(t *testing.T, change func(*Options)) (nodes []*restartingNode, leader *restartingNode) {
	t.Helper()
	stops := [4]chan error{1: make(chan error, 4), 2: make(chan error, 4), 3: make(chan error, 4)}
	plain, quorums := openThreeWith(t, func(o *Options) {
		own := stops[o.NodeID]
		o.OnFenced = func(err error) { own <- err }
		if change != nil {
			change(o)
		}
	})
	for i, n := range plain {
		nodes = append(nodes, &restartingNode{n, ready(t, quorums[i]), stops[n.id]})
	}
	leader = nodes[leaderOf(t, quorums).options.NodeID-1]
	registerAs(t, leader.q, 9, 1)
	mustCreate(t, leader.q, "before")
	time.Sleep(pingInterval * 4 / 3) // ends between two comparisons, so that none races with the test's next step
	return slices.DeleteFunc(nodes, func(n *restartingNode) bool { return n == leader }), leader
}

func (n *restartingNode) restart() {
	n.t.Helper()
	if err := n.q.Close(); err != nil {
		n.t.Fatal(err)
	}
	n.q = reopen(n.t, n.testNode, listenAt(n.t, n.q.options.Advertise))
}

func (n *restartingNode) awaitStop() {
	n.t.Helper()
	select {
	case err := <-n.stops:
		if !errors.Is(err, controller.ErrDiverged) || !n.q.Diverged() {
			n.t.Fatalf("node %d has stopped with %v", n.id, err)
		}
	case <-time.After(20 * time.Second):
		n.t.Fatalf("node %d keeps running", n.id)
	}
}

// reload takes a node that has diverged through its restarts, and checks the result against an intact node.
func (n *restartingNode) reload(intact *Quorum) {
	t := n.t
	t.Helper()
	n.awaitStop()
	old := fingerprintOf(n.q.LatestImage())
	n.restart()
	if err := n.q.WaitReady(testContext(t)); !errors.Is(err, controller.ErrDiverged) {
		t.Fatalf("before the reload, the start ends with %v", err)
	}
	n.awaitStop()
	n.restart()
	mustCreate(t, ready(t, n.q), "after")
	awaitTopic(t, intact, "after")
	if got, want := fingerprintOf(n.q.Image()), fingerprintOf(intact.Image()); got != want || n.q.Diverged() {
		t.Errorf("the node has %v, and the cluster %v", got, want)
	}
	kept, err := n.fs.ReadFile(n.q.reloader.path(divergedDir, old.String()+".image"))
	if image, readErr := controller.ReadSnapshot(bytes.NewReader(kept)); err != nil || readErr != nil || fingerprintOf(image) != old {
		t.Errorf("the old metadata was not kept: %v, %v", err, readErr)
	}
	if len(n.q.DivergedImages()) != 1 || len(intact.DivergedImages()) != 0 {
		t.Error("the wrong node reports a reload")
	}
}

func expectNoStops(t *testing.T, nodes ...*restartingNode) {
	t.Helper()
	time.Sleep(10 * time.Second)
	for _, n := range nodes {
		if len(n.stops) > 0 {
			t.Errorf("the intact node %d has stopped: %v", n.id, <-n.stops)
		}
	}
}

// corrupt changes a node's image without changing its index, as another batch at that index would have.
func corrupt(t *testing.T, q *Quorum, events ...controller.Event) {
	t.Helper()
	q.fsm.mu.Lock()
	defer q.fsm.mu.Unlock()
	image, _, err := q.LatestImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	q.fsm.recent.reset(fingerprintOf(image))
	q.fsm.image.Store(image)
}

var otherProducerIDs = &controller.ProducerIDsAllocated{Next: 1000}

func TestDivergedFollowerReloadsItsMetadata(t *testing.T) {
	for name, diverge := range map[string]func(t *testing.T, follower *restartingNode, leader *Quorum){
		"other contents in an idle cluster": func(t *testing.T, n *restartingNode, _ *Quorum) { corrupt(t, n.q, otherProducerIDs) },
		"ahead of an idle cluster":          func(t *testing.T, n *restartingNode, _ *Quorum) { applyUncommitted(t, n.q) },
		"ignores later batches": func(t *testing.T, n *restartingNode, leader *Quorum) {
			applyUncommitted(t, n.q)
			mustCreate(t, leader, "first", "second")
		},
		"a batch does not fit": func(t *testing.T, n *restartingNode, leader *Quorum) {
			id := kafkaproto.TopicID{1}
			corrupt(t, n.q, &controller.TopicCreated{ID: id, Name: "next"}, &controller.PartitionChanged{Topic: id})
			mustCreate(t, leader, "next")
		},
		"starts from a diverged snapshot": func(t *testing.T, n *restartingNode, _ *Quorum) {
			corrupt(t, n.q, otherProducerIDs)
			if err := n.q.raft.Load().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			n.restart()
			if err := n.q.WaitReady(testContext(t)); !errors.Is(err, controller.ErrDiverged) {
				t.Errorf("the start ends with %v", err)
			}
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			followers, leader := openRestartingNodes(t, nil)
			diverge(t, followers[0], leader.q)
			followers[0].reload(leader.q)
			expectNoStops(t, leader, followers[0], followers[1])
		})
	}
}

func TestDivergedControllerIsOutvoted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, nil)
		corrupt(t, leader.q, otherProducerIDs)
		leader.reload(followers[0].q)
		if got := leader.q.Image().NextProducerID(); got != 0 {
			t.Errorf("the controller's metadata has spread: the next producer ID is %d", got)
		}
		expectNoStops(t, leader, followers[0], followers[1])
	})
}

// With one voter down, the quorum depends on the diverged node's vote and log throughout its reload.
func TestDivergedVoterVotesButDoesNotControl(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, nil)
		diverged, intact := followers[0], followers[1] // the lower ID wins the election
		corrupt(t, diverged.q, otherProducerIDs)
		testwait.Until(t, "the follower detects the divergence", diverged.q.Diverged)
		if err := leader.q.Close(); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			if time.Sleep(50 * time.Millisecond); diverged.q.leader.isActiveController() {
				t.Fatal("the diverged node is the active controller")
			}
		}
		diverged.reload(intact.q)
		expectNoStops(t, diverged, intact)
	})
}

// A voter returns from a disk snapshot and elects a lagging one, while the only node with the newest entries is away.
func TestNodeWithEntriesThatTheMajorityHasLostReloads(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		bubble.Run(t, fmt.Sprint("in a snapshot: ", snapshot), func(t *testing.T) {
			network := faultynet.New(t, bubble.Net(t))
			followers, leader := openRestartingNodes(t, func(o *Options) {
				attach(network, o)
				o.configureRaft = func(c *raft.Config) { c.TrailingLogs = 2 }
			})
			restored, lagging := followers[0], followers[1]
			disk := restored.fs.(*env.MemFS).CrashClone(vfs.CrashCloneCfg{})
			_ = lagging.q.Close()
			mustCreate(t, leader.q, "lost1", "lost2", "lost3", "lost4", "lost5", "lost6")
			if snapshot {
				if err := leader.q.raft.Load().Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
			network.Isolate(leader.id)
			restored.fs = disk
			restored.restart()
			lagging.restart()
			mustCreate(t, ready(t, restored.q), "new")
			was, _ := leader.q.Image().Topic("before")
			now, _ := restored.q.Image().Topic("before")
			if now.Partitions[0].LeaderEpoch < was.Partitions[0].LeaderEpoch+100 || restored.q.Image().NextProducerID() < leader.q.Image().NextProducerID()+100_000 {
				t.Error("the new history can reuse leader epochs or producer IDs of the lost one")
			}
			network.Heal()
			leader.reload(restored.q)
			if _, ok := leader.q.Image().Topic("lost1"); ok {
				t.Error("the node still has a topic of the lost history")
			}
			expectNoStops(t, leader, restored, lagging)
		})
	}
}

func TestEachStepOfAReloadIsDurable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, nil)
		n := followers[0]
		corrupt(t, n.q, otherProducerIDs)
		for range 2 {
			n.awaitStop()
			n.fs = n.fs.(*env.MemFS).CrashClone(vfs.CrashCloneCfg{})
			n.restart()
		}
		n.fs = n.fs.(*env.MemFS).CrashClone(vfs.CrashCloneCfg{})
		n.restart()
		if got, want := fingerprintOf(ready(t, n.q).Image()), fingerprintOf(leader.q.Image()); got != want {
			t.Errorf("the node has %v, and the cluster %v", got, want)
		}
		expectNoStops(t, n)
	})
}

// The batches of a diverged controller make the intact nodes report it. That must end with its leadership.
func TestDivergenceEndsWithTheNextMatchingBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		commitDivergedBatch(t, leader)
		testwait.Until(t, "the follower detects the divergence", follower.Diverged)
		register(t, leader, 1)
		mustCreate(t, leader, "next")
		awaitTopic(t, follower, "next")
		if err := follower.raft.Load().Snapshot().Error(); err != nil || follower.Diverged() {
			t.Errorf("diverged: %v, snapshot: %v", follower.Diverged(), err)
		}
	})
}

func TestRecoveryPlanReportsDivergedMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newTestNode(t, env.NewMem())
		q := ready(t, n.open())
		time.Sleep(time.Second) // the controller becomes idle
		applied := q.LatestImage().LastIndex()
		commitDivergedBatch(t, q)
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
		var plan Recovery
		err := Recover(q.options, nil, func(p Recovery) error {
			plan = p
			return nil
		})
		if err != nil || !plan.Diverged || plan.Index != applied {
			t.Errorf("got %+v and error %v, want a divergence after index %d", plan, err, applied)
		}
	})
}

func TestTermJumpIsFoundAcrossASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := ready(t, newTestNode(t, env.NewMem()).open())
		r, batch := q.raft.Load(), q.LatestImage().LastIndex()
		if err := errors.Join(r.Snapshot().Error(), r.Barrier(0).Error()); err != nil {
			t.Fatal(err)
		}
		last := q.store.lastPosition()
		if err := q.store.DeleteRange(0, last.Index-1); err != nil || q.transport.votes.termJumpsAfter(batch) {
			t.Fatalf("a jump without a new term, or error %v", err)
		}
		err := errors.Join(q.store.StoreLog(&raft.Log{Index: last.Index + 1, Term: last.Term + 1000, Type: raft.LogNoop}), q.store.DeleteRange(0, last.Index))
		if err != nil || !q.transport.votes.termJumpsAfter(batch) {
			t.Errorf("no jump after the snapshot, or error %v", err)
		}
	})
}
