package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

func TestFollowerReportsStartThatRetentionMoved(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a", "b", "c")
		c.equal(id)
		if err := c.on(2, id).log().AdvanceStart(3); err != nil {
			t.Fatal(err)
		}
		if _, err := c.on(1, id).DeleteRecords(2); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "low watermark", func() bool {
			low, err := c.on(1, id).LowWatermark()
			return err == nil && low == 2
		})
	})
}

func TestFollowerDropsDivergenceBelowLeaderStart(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=30000")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a")
		c.net.isolate(1, true)
		c.do(controller.FenceBroker{ID: 1, Epoch: c.nodes[1].epoch})
		lost := newReply(t)
		c.on(1, id).Append(AppendRequest{
			Records: build(producer(7, 0, 0, true), "lost", "lost"), Acks: replication.AcksLeader, Timeout: time.Minute, CurrentLeaderEpoch: -1,
			Done: func(r AppendResult) { lost.results <- r },
		})
		lost.waitOK()
		c.mustProduce(id, "b", "c", "d", "e")
		if _, err := c.on(c.state(id).Leader, id).DeleteRecords(3); err != nil { // where the log of node 1 ends
			t.Fatal(err)
		}
		c.net.isolate(1, false)
		c.do(controller.UnfenceBroker{ID: 1, Epoch: c.nodes[1].epoch})
		c.inSync(id, 3)
		if first, _, open := c.on(1, id).log().FirstUnstable(); open {
			t.Errorf("a transaction is open from offset %d", first)
		}
	})
}

func TestFollowerKeepsLatestTieredEnd(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a", "b", "c")
		p := c.on(2, id)
		p.roleMu.Lock() // delays the first write
		for end := range kafkaproto.Offset(4) {
			p.follower.noteTieredEnd(end)
		}
		p.roleMu.Unlock()
		testwait.Until(t, "tiered end", func() bool { return tieredEnd(p.log()) == 3 })
	})
}
