package clustertest

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/kafkaproto"
)

// rawBatch is one record as clients send it.
func rawBatch(value string) []byte {
	r := kmsg.Record{Value: []byte(value)}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: 1, Records: r.AppendTo(nil),
	}
	b.Length = int32(len(b.AppendTo(nil)) - 12)
	b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}

// expectWriteRejected fails the test unless a node responds to a write with a retriable error.
func expectWriteRejected(t *testing.T, n *Node, topic string, acks int16) {
	t.Helper()
	err := kerr.TypedErrorForCode(writeErrorCode(t, n, topic, acks))
	if err == nil || !err.Retriable {
		t.Errorf("acks=%d: %v", acks, err)
	}
}

// writeErrorCode sends one write to a node, without retries.
func writeErrorCode(t *testing.T, n *Node, topic string, acks int16) int16 {
	t.Helper()
	c := client(t, n)
	if err := c.Ping(t.Context()); err != nil { // so that the client knows it by its id
		t.Fatal(err)
	}
	tp, _ := n.Quorum().Image().Topic(topic)
	req, rt, rp := kmsg.NewPtrProduceRequest(), kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	rp.Records = rawBatch("lost")
	rt.Topic, rt.TopicID, rt.Partitions = topic, tp.ID, append(rt.Partitions, rp)
	req.Acks, req.TimeoutMillis, req.Topics = acks, 300, append(req.Topics, rt)
	response, err := c.Broker(int(n.ID)).Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
}

// A minority cannot know the majority's decisions. It accepts no writes and changes no metadata, but serves committed
// records.
func TestIsolatedNodeRejectsWritesAndServesReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const session = 4 * time.Second // must not expire on the nodes that stay connected
		lan := faultynet.New(t, bubble.Net(t))
		var nodes [4]*Node
		join := "num.partitions=1"
		for id := 1; id <= 3; id++ {
			e := bubble.Env(t)
			e.FS, e.Net = env.NewMem(), lan.Host(int32(id), e.Net)
			n, err := tryNodeIn(t, e, fmt.Sprintf("node.id=%d", id), join, fmt.Sprintf("broker.session.timeout.ms=%d", session.Milliseconds()))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { stopNode(t, n) })
			if nodes[id] = n; id == 1 {
				join = "controller.quorum.bootstrap.servers=" + clusterAddr(t, n)
			}
		}
		all := client(t, nodes[1], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()))
		two := "2"
		if _, err := kadm.NewClient(all).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": &two}, "orders"); err != nil {
			t.Fatal(err)
		}
		produce(t, all, "orders", "one", "two")
		await(t, "the topic", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders") != nil })
		lone := nodes[partitionOf(nodes[1].Quorum().Image(), "orders").Leader]
		others := slices.DeleteFunc(slices.Clone(nodes[1:]), func(n *Node) bool { return n == lone })

		lan.Isolate(lone.ID)
		began := time.Now()
		expectWriteRejected(t, lone, "orders", -1)
		await(t, "another leader", others, func(img *controller.Image) bool {
			p := partitionOf(img, "orders")
			return p.Leader >= 0 && p.Leader != lone.ID
		})
		if !lone.Quorum().Lease().Before(time.Now()) {
			t.Errorf("another leads after %v, and the lease of the one that is cut off goes on for %v", time.Since(began), time.Until(lone.Quorum().Lease()))
		}
		expectWriteRejected(t, lone, "orders", -1)
		expectWriteRejected(t, lone, "orders", 1)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		_, err := lone.Quorum().Submit(ctx, controller.CreateTopics{Topics: []controller.CreateTopic{{Name: "lost", NumPartitions: 1, ReplicationFactor: 1}}})
		cancel()
		if err == nil {
			t.Error("a topic was made without a majority")
		}
		if got := values(t, leader(t, lone, "orders", 0)); len(got) != 2 || got[0] != "one" || got[1] != "two" {
			t.Errorf("what is committed reads as %v", got)
		}
		produce(t, client(t, others[0], kgo.SeedBrokers(others[0].Addr(), others[1].Addr())), "orders", "three")

		lan.Heal()
		await(t, "all in sync again", nodes[1:], func(img *controller.Image) bool { return len(partitionOf(img, "orders").ISR) == 3 })
		produce(t, all, "orders", "four")
		if _, err := lone.Quorum().Submit(t.Context(), controller.ElectLeaders{}); err != nil { // it is the preferred one
			t.Fatal(err)
		}
		await(t, "it leads again", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders").Leader == lone.ID })
		produce(t, all, "orders", "five")
		got := values(t, leader(t, lone, "orders", 0))
		for i, want := range []string{"one", "two", "three", "four", "five"} {
			if v := got[kafkaproto.Offset(i)]; v != want || len(got) != 5 {
				t.Fatalf("healed, it has %v", got)
			}
		}
	})
}
