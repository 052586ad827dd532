package partition

import (
	"slices"
	"strconv"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

func TestFollowerFetchesDuringSyncButCommitsAfterIt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000") // no timer helps
		id := part(c.topicOn("t", 1, 3), 0)
		committed := c.mustProduce(id, "a") + 1
		leader, follower := c.on(1, id), c.on(3, id)
		high := func() kafkaproto.Offset { return leader.snapshot(kafkaproto.NoLeaderEpoch).high }

		release := holdSyncs(t, c.nodes[3].faults)
		for range 5 {
			c.produceTo(1, id, replication.AcksLeader, batch("b"))
			testwait.Idle(t, "replication during the sync", func() bool { return follower.log().Ends().Written == leader.log().Ends().Next })
		}
		if got := high(); got != committed {
			t.Fatalf("high watermark %d before the follower's sync, want %d", got, committed)
		}
		release()
		testwait.Idle(t, "the commit after the sync", func() bool { return high() == committed+5 })
	})
}

func TestFollowerChangesFetcherWithISRMembership(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=600000")
		id := part(c.topicOn("t", 1, 3), 0)
		p := c.on(3, id)
		replicatesIn := func(number int) {
			t.Helper()
			testwait.Until(t, "the change of fetcher", func() bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				return p.follower.fetcher != nil && p.follower.fetcher.id.number == number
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
	})
}

func TestFetcherCountChangesWhileReplicating(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=600000")
		const partitions = 16
		topic := c.create("t", slices.Repeat([][]int32{{1, 3}}, partitions))
		m := c.nodes[3].manager
		for _, count := range []int{2, 4, 2, 1} {
			set := map[string]string{"num.replica.fetchers": strconv.Itoa(count)}
			for i := range partitions { // in flight during the change
				c.produceTo(1, part(topic, i), replication.AcksLeader, batch("before"))
			}
			m.config.SetDynamic(config.Dynamic{Cluster: set})
			c.do(controller.ChangeConfigs{Resources: []controller.ChangeConfig{{
				Kind: controller.BrokerConfig,
				Set:  map[string]*string{"num.replica.fetchers": new(strconv.Itoa(count))},
			}}})
			testwait.Until(t, "the new number of fetchers", func() bool {
				m.fetchers.mu.Lock()
				defer m.fetchers.mu.Unlock()
				return len(m.fetchers.byID) == count
			})
			for i := range partitions {
				id := part(topic, i)
				if last := c.mustProduce(id, "after"); c.on(3, id).log().Ends().Flushed != last+1 {
					t.Fatalf("%d fetchers: partition %d was committed without its follower", count, i)
				}
			}
		}
	})
}

// On a slow network, waiting for a response would add a round trip to each commit.
func TestReportOfSyncDoesNotWaitForAResponse(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000")
		id := part(c.topicOn("t", 1, 3), 0)
		committed := c.mustProduce(id, "a") + 1
		leader, follower := c.on(1, id), c.on(3, id)
		awaitHigh := func(want kafkaproto.Offset) {
			t.Helper()
			testwait.Idle(t, "the commit", func() bool { return leader.snapshot(kafkaproto.NoLeaderEpoch).high == want })
		}
		awaitWritten := func(want kafkaproto.Offset) {
			t.Helper()
			testwait.Idle(t, "replication", func() bool { return follower.log().Ends().Written == want })
		}

		release := holdSyncs(t, c.nodes[3].faults)
		c.produceTo(1, id, replication.AcksLeader, batch("b"))
		awaitWritten(committed + 1)
		testwait.Idle(t, "the next fetch has reached the leader", func() bool { return c.nodes[1].fetches.offset.Load() == int64(committed+1) })
		responses := make(chan struct{}) // each value lets one through
		defer close(responses)
		c.net.mu.Lock()
		c.net.blocksLane, c.net.heldUntil = func(int) bool { return true }, responses
		c.net.mu.Unlock()
		c.produceTo(1, id, replication.AcksLeader, batch("c"))
		release()
		awaitHigh(committed + 1) // two responses are in transit: the one with "c", and that to the report of "b"

		release = holdSyncs(t, c.nodes[3].faults)
		responses <- struct{}{}
		awaitWritten(committed + 2)
		release()
		awaitHigh(committed + 2)
	})
}
