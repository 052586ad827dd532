package partition

import (
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestTheSummaryCountsReplicasAsTheMetadataHasThem(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		row := func(id int, leader int32, replicas, isr []int32) controller.Partition {
			return controller.Partition{ID: kafkaproto.PartitionID(id), Replicas: replicas, ISR: isr, Leader: leader}
		}
		adding := row(3, 1, []int32{1, 2, 3}, []int32{1, 2})
		adding.Adding = []int32{3}
		events := []controller.Event{&controller.TopicCreated{ID: kafkaproto.TopicID{1}, Name: "t"}}
		for _, p := range []controller.Partition{
			row(0, 1, []int32{1, 2, 3}, []int32{1, 2, 3}),          // all is well
			row(1, 1, []int32{1, 2, 3}, []int32{1, 3}),             // under-replicated, at min.insync.replicas
			row(2, 1, []int32{1, 2, 3}, []int32{1}),                // under both
			adding,                                                 // at min.insync.replicas; the third is being added
			row(4, 2, []int32{1, 2}, []int32{2}),                   // counted by another node
			row(5, controller.NoLeader, []int32{2, 3}, []int32{}),  // no local replica
			row(6, controller.NoLeader, []int32{1, 2}, []int32{2}), // a local replica without a leader
		} {
			events = append(events, &controller.PartitionChanged{Topic: kafkaproto.TopicID{1}, Partition: p})
		}
		n.happen(append(events, setConfigs("t", "min.insync.replicas", "2")...)...)
		want := Summary{Partitions: 6, Leaders: 4, UnderReplicated: 2, UnderMinISR: 1, AtMinISR: 2, Reassigning: 1, OfflinePartitions: 2}
		if got := n.manager.Summary(); got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		n.allowOffline.Store(true)
		n.engine.Fail(errNotFlushed)
		want = Summary{Partitions: 6, OfflineReplicas: 6, OfflinePartitions: 2}
		if got := n.manager.Summary(); got != want {
			t.Errorf("after the directory has failed: %+v", got)
		}
	})
}

func TestTopicTrafficCountsAppendsAndFetches(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "never")
		p := n.one("t", "max.message.bytes", "1000")
		records := batch("a", "b", "c")
		size := uint64(len(records))
		n.send(p, 1, records).waitOK()
		idempotent := build(producer(7, 0, 0, false), "d")
		n.send(p, 1, append([]byte(nil), idempotent...)).waitOK()
		n.send(p, 1, append([]byte(nil), idempotent...)).waitOK() // a duplicate: nothing new
		large := batch(string(make([]byte, 2000)))
		n.send(p, 1, large).waitErr(kafkaproto.ErrMessageTooLarge)
		p.CountFetch(10, false, false)
		p.CountFetch(20, true, false)
		p.CountFetch(0, false, true)
		n.happen(setConfigs("t", "max.message.bytes", "2000")...) // the counters survive this
		want := TopicTraffic{
			Topic: "t", MessagesIn: 4, BytesIn: size + uint64(len(idempotent)), BytesRejected: uint64(len(large)), BytesOut: 10,
			ReplicationBytesOut: 20, ProduceRequests: 4, FailedProduceRequests: 1, FetchRequests: 3, FailedFetchRequests: 1,
		}
		if got := n.manager.TopicTraffic(); len(got) != 1 || got[0] != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	})
}

func TestChangesOfTheISRAreCounted(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a")
		c.net.isolate(3, true)
		c.mustProduce(id, "b") // once node 3 has left
		c.inSync(id, 2)
		c.net.isolate(3, false)
		c.inSync(id, 3)
		leader := c.nodes[1].manager
		testwait.Until(t, "one shrink and one expansion", func() bool {
			s := leader.Summary()
			return s.ISRShrinks == 1 && s.ISRExpands == 1
		})
		if got := c.nodes[2].manager.TopicTraffic()[0]; got.ReplicationBytesIn == 0 || got.BytesIn != 0 {
			t.Errorf("a follower has counted %+v", got)
		}
	})
}
