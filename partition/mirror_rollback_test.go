package partition

import (
	"bytes"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Only a follower has compacted the first record away, in favour of records that the leader then truncates.
func TestFollowerRefetchesAfterAbandonedCompaction(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startStableCluster(t, "always")
		id := part(c.create("t", [][]int32{{1, 2, 3}}, "cleanup.policy", "compact", "max.compaction.lag.ms", "1"), 0)
		c.on(1, id).log().SetConfig(log.LogConfig{})
		c.mustProduce(id, "copied")
		other := kafkaproto.NewBuilder() // without it, truncation would also remove the gap
		other.Append(kafkaproto.Record{Timestamp: testTime, Key: []byte("other"), Value: []byte("kept")})
		records, err := other.Batch()
		if err != nil {
			t.Fatal(err)
		}
		c.produceTo(1, id, -1, records)
		for _, value := range []string{"abandoned", "abandoned too"} {
			c.mustProduce(id, value)
		}
		want := c.content(1, id, 2)
		testwait.Until(t, "node 2 compacts", func() bool {
			return c.nodes[2].engine.Clean() == nil && !bytes.Contains(c.content(2, id, 4), []byte("copied"))
		})
		pair := controller.Link{Name: "pair", State: controller.LinkLeading, Peer: "other", Paired: true}
		c.do(controller.AlterLink{Link: pair})
		pair.Version = 1
		pair.State = controller.LinkFollowing
		c.do(controller.AlterLink{Link: pair, Copied: -1})
		testwait.NoError(t, func() error { return Mirror{c.on(1, id), c.state(id).LeaderEpoch}.Cut(2) })
		c.do(controller.MirrorTopics{Link: "pair", Topics: []controller.MirrorTopic{{Name: "t", ID: id.Topic, Origin: controller.Origin{Link: "pair"}, Renew: []int32{0}}}})
		testwait.Until(t, "node 2 has truncated", func() bool { return c.on(2, id).log().Ends().Written == 2 })
		if got := c.content(2, id, 2); !bytes.Equal(got, want) {
			t.Errorf("node 2 has %q, want %q", got, want)
		}
	})
}
