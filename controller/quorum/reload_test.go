package quorum

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// stallingStore slows the appends while slow is set, and blocks one deletion until end is closed.
type stallingStore struct {
	raftStore
	slow  *atomic.Bool
	stall *atomic.Bool
	end   chan struct{}
}

func (s stallingStore) StoreLogs(l []*raft.Log) error {
	if s.slow != nil && s.slow.Load() {
		time.Sleep(5 * time.Millisecond)
	}
	return s.raftStore.StoreLogs(l)
}

func (s stallingStore) DeleteRange(a, b uint64) error {
	if s.stall != nil && s.stall.CompareAndSwap(true, false) {
		<-s.end
	}
	return s.raftStore.DeleteRange(a, b)
}

func TestReloadFollowsAChangeOfTheMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, nil)
		n := followers[0]
		corrupt(t, n.q, otherProducerIDs)
		n.awaitStop()
		if err := n.q.Close(); err != nil {
			t.Fatal(err)
		}
		n.q = reopen(t, n.testNode, listenAt(t, n.q.options.Advertise))
		_, err := leader.q.Submit(testContext(t), controller.AlterQuorum{Change: controller.RemoveVoter, ID: n.id, Directory: n.q.options.DirectoryID})
		time.Sleep(2 * time.Minute)
		if len(n.stops) == 0 {
			t.Errorf("no reload after 2 minutes (%v): %v", err, leader.q.raft.Load().Snapshot().Error())
		}
	})
}

func TestReloadFromAControllerThatHasIgnoredABatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, nil)
		commitDivergedBatch(t, leader.q)
		time.Sleep(200 * time.Millisecond)
		corrupt(t, leader.q, otherProducerIDs)
		leader.awaitStop()
		leader.restart()
		time.Sleep(2 * time.Minute)
		if len(leader.stops) == 0 {
			t.Errorf("no reload after 2 minutes: %v", followers[0].q.raft.Load().Snapshot().Error())
		}
	})
}

func TestReloadKeepsEntriesAcknowledgedMeanwhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		followers, leader := openRestartingNodes(t, func(o *Options) {
			o.configureRaft = func(c *raft.Config) { c.TrailingLogs = 2 }
		})
		n, other := followers[0], followers[1]
		corrupt(t, n.q, otherProducerIDs)
		n.awaitStop()
		_ = n.q.Close()
		mustCreate(t, leader.q, "a", "b", "c", "d")
		time.Sleep(time.Second)
		if err := leader.q.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		n.restart()
		n.awaitStop() // fetched; Raft runs until Close
		_ = other.q.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		if err := createTopic(leader.q, ctx, "acked"); err != nil {
			t.Fatal("not committed: ", err)
		}
		index := leader.q.LatestImage().LastIndex()
		_ = n.q.Close()
		_ = leader.q.Close()
		before, _ := n.q.store.LastIndex()
		n.restart()
		after, _ := n.q.store.LastIndex()
		t.Logf("committed %d; log ended at %d, now at %d", index, before, after)
		other.restart()
		time.Sleep(time.Minute)
		_, _, known := other.q.Leader()
		if _, ok := other.q.LatestImage().Topic("acked"); !ok {
			t.Errorf("the committed topic is lost; leader known: %v", known)
		}
	})
}

func TestReloadingNodeHandsOverWhileItsSourceIsSilent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var stall [4]atomic.Bool
		end := make(chan struct{})
		defer close(end)
		followers, leader := openRestartingNodes(t, func(o *Options) {
			id := o.NodeID
			o.configureRaft = func(c *raft.Config) { c.TrailingLogs = 2 }
			o.wrapStore = func(s raftStore) raftStore { return stallingStore{raftStore: s, stall: &stall[id], end: end} }
		})
		n := followers[0]
		corrupt(t, n.q, otherProducerIDs)
		n.awaitStop()
		stall[leader.id].Store(true) // the controller falls silent on the snapshot connection
		n.restart()
		time.Sleep(2 * time.Second)
		if err := leader.q.raft.Load().LeadershipTransferToServer(n.q.id, raft.ServerAddress(n.q.options.Advertise)).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		start := time.Now()
		for !leader.q.leader.isActiveController() && !followers[1].q.leader.isActiveController() && time.Since(start) < 6*time.Minute {
			time.Sleep(time.Second)
		}
		if d := time.Since(start); d > 10*time.Second {
			t.Errorf("no active controller for %v", d)
		}
	})
}

func TestDivergedWinnerOfTheFirstElectionDoesNotControl(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		followers, leader := openRestartingNodes(t, func(o *Options) {
			o.wrapStore = func(s raftStore) raftStore { return stallingStore{raftStore: s, slow: &slow} }
		})
		all := append(followers, leader)
		time.Sleep(300 * time.Millisecond)
		bad := all[0]
		for _, n := range all {
			if n.id == 1 {
				bad = n
			}
		}
		id := kafkaproto.TopicID{1}
		corrupt(t, bad.q, &controller.TopicCreated{ID: id, Name: "ghost"}, &controller.PartitionChanged{Topic: id}, otherProducerIDs)
		if err := bad.q.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		for _, n := range all {
			n.q.once.Do(func() { _ = n.q.close() })
		}
		slow.Store(true)
		for _, n := range all {
			n.restart()
		}
		_, _ = bad.q.Submit(testContext(t), controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: "ghost"}}})
		time.Sleep(20 * time.Second)
		for _, n := range all {
			if n != bad && n.q.divergence.found() {
				t.Errorf("intact node %d is frozen; the diverged one: %v", n.id, bad.q.divergence.found())
			}
		}
		if !bad.q.divergence.found() {
			t.Error("the diverged node keeps running")
		}
	})
}
