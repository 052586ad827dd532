package quorum

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/bubble"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testwait"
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

func TestDivergedMetadataIsReportedAndRepairedByARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		leader := leaderOf(t, quorums)
		follower := ready(t, followerOf(t, quorums))
		register(t, leader, 1)
		mustCreate(t, leader, "before")
		awaitTopic(t, follower, "before")
		if err := leader.raft.Load().Barrier(0).Error(); err != nil { // so the next index is not that of a batch
			t.Fatal(err)
		}
		applyUncommitted(t, follower)
		mustCreate(t, leader, "first")
		mustCreate(t, leader, "second")
		testwait.Until(t, "the follower detects the divergence", follower.Diverged)
		for _, q := range quorums {
			if q != follower && q.Diverged() {
				t.Errorf("node %d reports a divergence too", q.options.NodeID)
			}
		}
		if follower.raft.Load().Snapshot().Error() == nil {
			t.Error("the diverged metadata was written to a snapshot")
		}

		if err := follower.Close(); err != nil {
			t.Fatal(err)
		}
		restarted := reopen(t, nodes[follower.options.NodeID-1], listenAt(t, follower.options.Advertise))
		awaitTopic(t, restarted, "second")
		if restarted.Diverged() {
			t.Error("the restarted node still reports a divergence")
		}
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
