package partition

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startWithEligibleFollower returns a partition whose replica on node 3 runs, but is in the ELR.
func startWithEligibleFollower(t *testing.T) (*testCluster, kafkaproto.TopicPartition) {
	c := startStableCluster(t, "always")
	id := kafkaproto.TopicPartition{Topic: c.topic("t", 1, "min.insync.replicas", "3")}
	c.mustProduce(id, "one")
	c.do(controller.FenceBroker{ID: 3, Epoch: c.nodes[3].epoch})
	if p := c.state(id); !slices.Contains(p.ELR, 3) {
		t.Fatalf("the partition is %+v", p)
	}
	return c, id
}

func TestCorruptFollowerLeavesTheELRBeforeItTruncates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, id := startWithEligibleFollower(t)
		repair := &refetch{0, make(chan struct{})}
		c.nodes[3].manager.corruption.refetches.Store(c.on(3, id), repair)
		c.nodes[1].crash(false) // the follower finds the corruption when the next leader epoch begins
		<-repair.truncated
		if p := c.state(id); slices.Contains(p.ELR, 3) {
			t.Errorf("the truncated replica is eligible: %+v", p)
		}
	})
}

func TestOfflineFollowerLeavesTheELR(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, id := startWithEligibleFollower(t)
		c.nodes[3].manager.corruption.reportOffline([]kafkaproto.TopicPartition{id})
		testwait.Until(t, "the replica leaves the ELR", func() bool { return !slices.Contains(c.state(id).ELR, 3) })
	})
}
