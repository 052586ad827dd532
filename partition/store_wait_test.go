package partition

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

// The uncommitted end may be shorter or longer than the tiered records that replace it.
func TestUncleanLeaderDiscardsUncommittedRecordsForTieredOnes(t *testing.T) {
	for _, uncommitted := range []int{3, 300} {
		testwait.Bubble(t, func(t *testing.T) {
			c, id := startTieredCluster(t)
			c.mustProduce(id, "first")
			stale := c.on(3, id)
			stale.stopServing(errNotLeader, leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch})
			written := make(chan error, 1)
			stray := log.Append{Data: batch(slices.Repeat([]string{"stray"}, uncommitted)...), Epoch: c.state(id).LeaderEpoch, Done: func(err error) { written <- err }}
			if _, err := stale.log().Append(stray); err != nil || <-written != nil || c.nodes[3].engine.Flush() != nil {
				t.Fatal("cannot append: ", err)
			}
			c.nodes[3].crash(false)
			c.nodes[1].crash(false)
			c.nodes[1].start()
			c.inSync(id, 2)
			for range 100 {
				c.mustProduce(id, strings.Repeat("x", 1000))
			}
			c.onlyStored(2, id)
			want, stored := c.consume(id), tieredEnd(c.on(2, id).log())
			c.nodes[1].crash(false)
			c.nodes[2].crash(false)
			c.nodes[3].start()
			c.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Delay: 300 * time.Millisecond} })
			c.do(controller.ElectLeaders{Unclean: true, Topics: []controller.ElectLeadersTopic{{Name: "t", Partitions: []kafkaproto.PartitionID{0}}}})
			time.Sleep(100 * time.Millisecond)
			if p := c.on(3, id); p.Status().HighWatermark > 1 || int(p.log().Ends().Next) != 1+uncommitted {
				t.Errorf("before the store has responded: %+v", p.Status())
			}
			if at := c.mustProduce(id, "next"); at != stored {
				t.Fatalf("the next record has offset %d, and the store has the log up to %d", at, stored)
			}
			if latest, err := c.on(3, id).ListOffset(ListRequest{Timestamp: LatestTimestamp, CurrentLeaderEpoch: -1}); err != nil || latest.Offset != stored+1 {
				t.Fatalf("the latest offset is %d: %v", latest.Offset, err)
			}
			got := c.consume(id)
			if n := len(got) - len(batch("next")); !bytes.Equal(got[:n], want[:n]) {
				t.Error("a consumer gets something else than was committed")
			}
			c.nodes[1].start()
			c.nodes[2].start()
			c.inSync(id, 3)
		})
	}
}

func TestPromotedMirrorAbortsOnlyAfterTheStoreHasResponded(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, _ := startTieredCluster(t)
		id := part(c.create("pair", [][]int32{{1, 2}}, tieredBySize...), 0)
		c.mustProduce(id, "first")
		open := CoordinatorAppend{Records: build(producer(7, 0, 0, true), "open"), Epoch: c.state(id).LeaderEpoch, Written: func(error) {}}
		if _, _, err := c.on(1, id).AppendRecords(open); err != nil {
			t.Fatal(err)
		}
		end := c.mustProduce(id, "last") + 1
		p := c.on(2, id)
		p.topic.Store(p.topic.Load().withOrigin(&controller.Origin{PromotedAt: open.Epoch + 1}))
		c.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Delay: time.Second} })
		c.nodes[1].crash(false)
		time.Sleep(100 * time.Millisecond)
		if _, err := p.Epoch(); err != nil || p.log().Ends().Next != end {
			t.Fatalf("before the store has responded, the log has %+v: %v", p.log().Ends(), err)
		}
		if at := c.mustProduce(id, "next"); at != end+1 || len(openTransactions(p.log())) > 0 {
			t.Errorf("the next record has offset %d, and %d transactions are open", at, len(openTransactions(p.log())))
		}
	})
}
