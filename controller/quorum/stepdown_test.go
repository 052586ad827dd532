package quorum

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// An active controller that steps down has a successor at once, and commands that are submitted meanwhile succeed.
func TestControllerThatStepsDownHasASuccessorAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		quorums := openThree(t)
		first := leaderOf(t, quorums)
		register(t, first, 1)
		for _, q := range quorums {
			ready(t, q)
		}
		_, epoch, _ := first.Leader()
		began := time.Now()
		first.StepDown()
		for i, q := range quorums {
			mustCreate(t, q, fmt.Sprintf("t%d", i))
		}
		took := time.Since(began)
		second := leaderOf(t, quorums)
		if _, now, _ := second.Leader(); second == first || now != epoch+1 {
			t.Errorf("node %d leads in epoch %d, which comes after %d", second.options.NodeID, now, epoch)
		}
		t.Logf("three commands took %v", took)
		if first.StepDown(); leaderOf(t, quorums) != second {
			t.Error("one that does not lead has changed who does")
		}
	})
}

// A command fails during the transfer, which ends the state machine. A new one must start although Raft reports no change.
func TestLeaderResumesAfterAFailedTransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		register(t, leader, 1)
		if err := follower.Close(); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, leader, "missed")
		transfer := leader.raft.Load().LeadershipTransferToServer(follower.id, raft.ServerAddress(follower.options.Advertise))
		synctest.Wait()
		mustCreate(t, leader, "during")
		if transfer.Error() == nil {
			t.Error("the transfer to a stopped node has succeeded")
		}
	})
}
