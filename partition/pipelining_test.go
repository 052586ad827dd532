package partition

import (
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

func TestFollowerFetchesDuringSyncButCommitsAfterIt(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "always", "replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000") // no timer helps
	id := part(c.topicOn("t", 1, 3), 0)
	committed := c.mustProduce(id, "a") + 1
	leader, follower := c.on(1, id), c.on(3, id)
	high := func() kafkaproto.Offset { return leader.snapshot(kafkaproto.NoLeaderEpoch).high }

	release := holdSyncs(t, c.nodes[3].faults)
	for range 5 {
		c.produceTo(1, id, replication.AcksLeader, batch("b"))
		testwait.Until(t, "replication during the sync", func() bool { return follower.log().Ends().Written == leader.log().Ends().Next })
	}
	if got := high(); got != committed {
		t.Fatalf("high watermark %d before the follower's sync, want %d", got, committed)
	}
	release()
	testwait.Until(t, "the commit after the sync", func() bool { return high() == committed+5 })
}

func TestFollowerChangesLaneWithISRMembership(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "always", "replica.lag.time.max.ms=600000")
	id := part(c.topicOn("t", 1, 3), 0)
	p := c.on(3, id)
	replicatesIn := func(number int) {
		t.Helper()
		testwait.Until(t, "the change of lane", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.follows.lane != nil && p.follows.lane.id.number == number
		})
		last := c.mustProduce(id, "a")
		testwait.Until(t, "replication", func() bool { return p.log().Ends().Flushed > last })
	}
	for range 3 {
		replicatesIn(0)
		c.do(controller.FenceBroker{ID: 3, Epoch: c.nodes[3].epoch})
		replicatesIn(1)
		c.do(controller.UnfenceBroker{ID: 3, Epoch: c.nodes[3].epoch})
	}
}
