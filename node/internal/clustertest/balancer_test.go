package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// createOn makes a topic with partitions on the given brokers.
func createOn(t *testing.T, c *kgo.Client, topic string, partitions int, brokers ...int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = topic, -1, -1
	for p := range partitions {
		rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: brokers})
	}
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(t.Context(), c)
	if err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("%v, %+v", err, resp)
	}
}

func TestBalancerReassignsReplicasOfDeadBroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "balancer.mode=off", "balancer.dead.broker.ms=3000")
		c := client(t, nodes[1])
		createOn(t, c, "orders", 1, 3, 2)
		createOn(t, c, "alone", 1, 3)
		for i := range 100 {
			if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		stopNode(t, nodes[3])
		setBalancerMode(t, client(t, nodes[1]), "on") // any earlier, it could move a replica just to even out the brokers
		await(t, "orders has a replica on broker 1 instead of 3", nodes[1:3], func(img *controller.Image) bool {
			p := partitionOf(img, "orders")
			return p != nil && slices.Equal(p.Replicas, []int32{1, 2}) && len(p.ISR) == 2
		})
		if took := time.Since(began); took < 3*time.Second {
			t.Errorf("it took only %v: the broker might have come back", took)
		}
		if p := partitionOf(nodes[1].Quorum().Image(), "alone"); !slices.Equal(p.Replicas, []int32{3}) {
			t.Errorf("the only replica was on the dead broker, and now there is an empty one: %v", p.Replicas)
		}
		if _, err := nodes[1].Quorum().Submit(t.Context(), controller.ElectLeaders{}); err != nil {
			t.Fatal(err)
		}
		if got := whole(t, nodes[1], 100); got[99] != "99" {
			t.Errorf("the new replica has %d records", len(got))
		}
	})
}

func TestBalancerRespectsManualReassignments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "balancer.mode=off")
		c := client(t, nodes[1])
		createOn(t, c, "led", 6, 1, 2, 3)
		leads := func(img *controller.Image) map[int32]int {
			count := map[int32]int{}
			if topic, ok := img.Topic("led"); ok {
				for _, p := range topic.Partitions {
					count[p.Replicas[0]]++
				}
			}
			return count
		}
		// Manually make broker 2 the leader of all partitions.
		move := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		topic := kmsg.NewAlterPartitionAssignmentsRequestTopic()
		topic.Topic = "led"
		for p := range int32(3) {
			topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: []int32{2, 1, 3}})
		}
		move.Topics = append(move.Topics, topic)
		if resp, err := move.RequestWith(t.Context(), c); err != nil || resp.ErrorCode != 0 {
			t.Fatalf("%v, %+v", err, resp)
		}
		await(t, "three are moved by hand", nodes[1:], func(img *controller.Image) bool { return leads(img)[2] == 3 })
		setBalancerMode(t, c, "leaders")
		await(t, "broker 3 leads some of the others", nodes[1:], func(img *controller.Image) bool { return leads(img)[3] > 0 })
		// The balancer makes a new plan only after it has submitted all moves of the previous one.
		createOn(t, c, "sentinel", 6, 1, 2, 3)
		await(t, "a later plan moves a leader of the new topic", nodes[1:], func(img *controller.Image) bool {
			sentinel, ok := img.Topic("sentinel")
			return ok && slices.ContainsFunc(sentinel.Partitions, func(p *controller.Partition) bool { return p.Replicas[0] != 1 })
		})
		topicNow, _ := nodes[1].Quorum().Image().Topic("led")
		for _, p := range topicNow.Partitions[:3] {
			if !slices.Equal(p.Replicas, []int32{2, 1, 3}) {
				t.Errorf("partition %d was moved by hand, and has %v now", p.ID, p.Replicas)
			}
		}
	})
}

func TestStuckReassignmentDoesNotBlockBalancer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "balancer.mode=on", "balancer.dead.broker.ms=2000", "balancer.concurrent.moves=1")
		createOn(t, client(t, nodes[1]), "orders", 1, 1)
		createOn(t, client(t, nodes[1]), "other", 1, 2, 3)
		stopNode(t, nodes[3])
		move := controller.AlterReassignments{Partitions: []controller.Reassignment{{Topic: "orders", Replicas: []int32{3}}}}
		if _, err := nodes[1].Quorum().Submit(t.Context(), move); err != nil {
			t.Fatal(err)
		}
		await(t, "a move to the dead broker", nodes[1:3], func(img *controller.Image) bool { p := partitionOf(img, "orders"); return p != nil && p.Moving() })
		await(t, "the other topic leaves the dead broker", nodes[1:3], func(img *controller.Image) bool {
			return !slices.Contains(partitionOf(img, "other").Replicas, 3)
		})
	})
}

func setBalancerMode(t *testing.T, c *kgo.Client, mode string) {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "balancer.mode", Value: &mode}}}}
	if resp, err := req.RequestWith(t.Context(), c); err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("%v, %+v", err, resp)
	}
}
