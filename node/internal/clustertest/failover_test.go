package clustertest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// startThreeWithTopic starts three nodes with a topic of one partition on all of them, and finds its leader.
func startThreeWithTopic(t *testing.T, topic string) (nodes [4]*Node, leader *Node, others []*Node) {
	t.Helper()
	nodes, _, _ = startThree(t)
	c := client(t, nodes[1])
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 3, nil, topic); err != nil {
		t.Fatal(err)
	}
	await(t, "the topic in sync", nodes[1:], func(img *controller.Image) bool {
		p := partitionOf(img, topic)
		return p != nil && len(p.ISR) == 3
	})
	for id := int32(1); id <= 3; id++ {
		if n := nodes[id]; partitionOf(n.Quorum().Image(), topic).Leader == id {
			leader = n
		} else {
			others = append(others, n)
		}
	}
	return nodes, leader, others
}

// A Metadata response that would name a dead leader is delayed until that leader is fenced, because the client may not
// refresh its metadata for seconds.
func TestMetadataWaitsUntilADeadLeaderIsFenced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader, others := startThreeWithTopic(t, "orders")
		id := leader.ID
		c := client(t, others[0])
		c.PurgeTopicsFromClient()
		requestMetadata(t, c, others[0]) // connects
		await(t, "a connection to the leader", others[:1], func(*controller.Image) bool { return slices.Contains(others[0].Peers.Connected(), id) })
		// Only its Kafka listeners die. Its cluster listener keeps running, so the controller does not notice until the
		// test fences it.
		for _, l := range leader.Listeners {
			_ = l.Close()
		}
		leader.Server.Close()
		const later = 300 * time.Millisecond
		go func() {
			time.Sleep(later)
			_, _ = others[1].Quorum().Submit(context.Background(), controller.FenceBroker{ID: id, Epoch: leader.brokerEpoch()})
		}()
		began := time.Now()
		resp := requestMetadata(t, c, others[0])
		took := time.Since(began)
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				if p.Leader == id {
					t.Errorf("after %v the dead broker %d still leads %s", took, id, *topic.Topic)
				}
			}
		}
		// Clients that wait for a connection to the dead broker make progress only while it is listed.
		if !listsBroker(resp, id) {
			t.Errorf("broker %d has just died, and is not named any more", id)
		}
	})
}

func listsBroker(m *kmsg.MetadataResponse, id int32) bool {
	return slices.ContainsFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == id })
}

func requestMetadata(t *testing.T, c *kgo.Client, n *Node) *kmsg.MetadataResponse {
	t.Helper()
	resp, err := c.Broker(int(n.ID)).Request(t.Context(), kmsg.NewPtrMetadataRequest())
	if err != nil {
		t.Fatal(err)
	}
	return resp.(*kmsg.MetadataResponse)
}

// A producer whose leader is shutting down is redirected to the new leader, instead of being disconnected.
func TestProducersAreRedirectedBeforeListenersClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader, others := startThreeWithTopic(t, "orders")
		id := leader.ID
		c := client(t, others[0])
		topic, _ := leader.Quorum().Image().Topic("orders")
		toOld := c.Broker(int(id))
		if code, _ := emptyProduce(t, toOld, topic.ID); code == kafkaproto.ErrNotLeaderOrFollower.Num {
			t.Fatal("it is not the leader")
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			stopNode(t, leader)
		}()
		defer func() { <-stopped }()
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
			code, named := emptyProduce(t, toOld, topic.ID)
			if code != kafkaproto.ErrNotLeaderOrFollower.Num {
				continue
			}
			if named == id || named < 0 {
				t.Errorf("leader %d is named", named)
			}
			return
		}
		t.Error("the leader never said that it isn't one any more")
	})
}

// emptyProduce sends a Produce request without records, which a leader and a non-leader reject with different errors.
func emptyProduce(t *testing.T, b *kgo.Broker, topic kafkaproto.TopicID) (code int16, leader int32) {
	t.Helper()
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 1000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.TopicID = "orders", topic
	rt.Partitions = append(rt.Partitions, kmsg.NewProduceRequestTopicPartition())
	rt.Partitions[0].Records = []byte{}
	req.Topics = append(req.Topics, rt)
	resp, err := b.Request(t.Context(), req)
	if err != nil {
		t.Fatalf("hung up on: %v", err)
	}
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return p.ErrorCode, p.CurrentLeader.LeaderID
}

// pauseMetadata keeps nodes from applying new metadata until resume is called. via must not be one of them.
func pauseMetadata(t *testing.T, via *Node, nodes ...*Node) (resume func()) {
	t.Helper()
	hear := make(chan struct{})
	resume = sync.OnceFunc(func() { close(hear) })
	t.Cleanup(resume)
	for _, n := range nodes {
		n.Quorum().Watch(func(image *controller.Image, _ controller.Changes) {
			if partitionOf(image, "deaf") != nil {
				<-hear
			}
		})
	}
	createAt(t, via, "deaf")
	return resume
}

// createAt creates a topic through a node.
func createAt(t *testing.T, n *Node, topic string) {
	t.Helper()
	_, err := n.Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{
		{Name: topic, NumPartitions: 1, ReplicationFactor: 1},
	}})
	if err != nil {
		t.Fatal(err)
	}
}

// A new leader accepts a producer that another node has redirected to it before it has applied the election.
func TestNewLeaderCatchesUpBeforeRejectingProduce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		allowSlowCatchUp(t)
		nodes, leader, others := startThreeWithTopic(t, "orders")
		again := pauseMetadata(t, leader, others...)
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			stopNode(t, leader)
		}()
		defer func() {
			again()
			<-stopped
		}()
		var now int32
		await(t, "another leader, as the old one sees it", []*Node{leader}, func(img *controller.Image) bool {
			now = partitionOf(img, "orders").Leader
			return now != leader.ID
		})
		if partitionOf(nodes[now].Quorum().Image(), "orders").Leader == now {
			t.Fatal("the new leader has heard of it")
		}
		topic, _ := leader.Quorum().Image().Topic("orders")
		time.AfterFunc(10*time.Millisecond, again)
		code, _ := emptyProduce(t, client(t, nodes[now]).Broker(int(now)), topic.ID)
		if code == kafkaproto.ErrNotLeaderOrFollower.Num {
			t.Errorf("the new leader says: %v", kafkaproto.ErrorForCode(code))
		}
	})
}

// A client that has created a topic through one node finds it on every other.
func TestNewTopicIsFoundOnLaggingNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		allowSlowCatchUp(t)
		nodes, _, _ := startThree(t)
		late := nodes[3]
		again := pauseMetadata(t, nodes[1], late)
		createAt(t, nodes[1], "orders")
		c := client(t, late)
		time.AfterFunc(10*time.Millisecond, again)
		req := kmsg.NewPtrMetadataRequest()
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr("orders")
		req.Topics = append(req.Topics, topic)
		resp, err := c.Broker(int(late.ID)).Request(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		if code := resp.(*kmsg.MetadataResponse).Topics[0].ErrorCode; code != 0 {
			t.Errorf("told %v", kafkaproto.ErrorForCode(code))
		}
	})
}
