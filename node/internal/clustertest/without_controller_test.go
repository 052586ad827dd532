package clustertest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const dedicatedController = 4

// startWithDedicatedController starts brokers 1 to 3 and a controller. Broker 1 leads the 8 partitions of "orders", which are enough for
// its followers' fetch sessions to park the idle ones.
func startWithDedicatedController(t *testing.T, brokerSettings ...string) (nodes [5]*Node, lan *faultynet.Network) {
	return startControllerAndBrokers(t, env.System().Clock, nil, brokerSettings)
}

// startWithDedicatedControllerOn applies the settings to all nodes.
func startWithDedicatedControllerOn(t *testing.T, clock env.Clock, settings ...string) (nodes [5]*Node, lan *faultynet.Network) {
	return startControllerAndBrokers(t, clock, settings, settings)
}

func startControllerAndBrokers(t *testing.T, clock env.Clock, controllerSettings, brokerSettings []string) (nodes [5]*Node, lan *faultynet.Network) {
	lan = faultynet.New(t, bubble.Net(t))
	start := func(id int, settings ...string) {
		e := bubble.Env(t)
		e.Clock = clock
		e.FS, e.Net = env.NewMem(), lan.Host(int32(id), e.Net)
		n, err := tryNodeIn(t, e, append(settings, fmt.Sprintf("node.id=%d", id), "broker.session.timeout.ms=4000", "min.insync.replicas=2",
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0")...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { stopNode(t, n) })
		nodes[id] = n
	}
	start(dedicatedController, slices.Concat(controllerSettings, []string{"process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0"})...)
	for id := 1; id <= 3; id++ {
		start(id, slices.Concat(brokerSettings, []string{"process.roles=broker", "controller.quorum.bootstrap.servers=" + clusterAddr(t, nodes[dedicatedController])})...)
	}
	t.Cleanup(lan.Heal)
	create, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "orders", -1, -1
	for p := range int32(8) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1, 2, 3}})
	}
	create.Topics = append(create.Topics, topic)
	if resp, err := create.RequestWith(t.Context(), client(t, nodes[1])); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	await(t, "the topic", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders") != nil })
	return nodes, lan
}

func findingsOf(t *testing.T, n *Node) (checks []string) {
	report, err := n.Monitor.Report(t.Context(), health.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range report.Findings {
		checks = append(checks, f.Check)
	}
	return checks
}

func TestClientsAreServedWithoutAController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		transact := func(id, value string) {
			t.Helper()
			c := client(t, nodes[2], kgo.TransactionalID(id))
			if err := c.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			produce(t, c, "orders", value)
			if err := c.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
				t.Fatal(err)
			}
		}
		consume := func(group string, want int) {
			t.Helper()
			c := client(t, nodes[3], kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			for got := 0; got < want; {
				fetches := c.PollFetches(t.Context())
				if err := fetches.Err(); err != nil {
					t.Fatal(err)
				}
				got += fetches.NumRecords()
			}
			if err := c.CommitUncommittedOffsets(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
		transact("before", "one") // creates the internal topics
		consume("before", 1)
		await(t, "producer ids on all brokers", nodes[1:], func(img *controller.Image) bool { return img.NextProducerID() >= 3000 })

		lan.Isolate(dedicatedController)
		for _, n := range nodes[1:4] {
			testwait.Until(t, "the lease expires", n.Partitions.LeaseExpired)
			testwait.Until(t, "the broker is ready", func() bool { return n.Ready() == nil })
			resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(t.Context(), client(t, n).SeedBrokers()[0])
			if err != nil || resp.ErrorCode != 0 {
				t.Errorf("a producer id from broker %d: %+v, %v", n.ID, resp, err)
			}
		}
		testwait.Until(t, "idle partitions are confirmed", func() bool {
			led, _ := nodes[1].Partitions.Leaderships()
			return led.Confirmed >= 8 && led.Suspended == 0
		})
		produce(t, client(t, nodes[3]), "orders", "two")
		produce(t, client(t, nodes[3], kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())), "orders", "three")
		transact("during", "four")
		consume("during", 4)
		testwait.Until(t, "health reports the controller, and no partition", func() bool {
			checks := findingsOf(t, nodes[2])
			return slices.Contains(checks, "quorum_lost") && !slices.Contains(checks, "partition_awaits_controller")
		})
	})
}

func TestIsolatedLeaderSendsItsClientsElsewhere(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		consumer := client(t, nodes[1], kgo.ConsumeTopics("orders"))
		producer := client(t, nodes[1])
		awaitValue := func(want string) {
			t.Helper()
			for {
				fetches := consumer.PollFetches(t.Context())
				if slices.ContainsFunc(fetches.Records(), func(r *kgo.Record) bool { return string(r.Value) == want }) {
					return
				}
			}
		}
		produce(t, producer, "orders", "before")
		awaitValue("before")

		lan.Isolate(1)
		produce(t, producer, "orders", "after") // waits at broker 1 at first
		awaitValue("after")

		testwait.Until(t, "broker 1 is not ready", func() bool { return nodes[1].Ready() != nil })
		request := kmsg.NewPtrMetadataRequest()
		request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("orders")}}
		metadata, err := request.RequestWith(t.Context(), client(t, nodes[1]).SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(metadata.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == 1 }) || metadata.ControllerID == 1 ||
			slices.ContainsFunc(metadata.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 1 }) {
			t.Errorf("broker 1 names itself: %+v", metadata)
		}
		if checks := findingsOf(t, nodes[1]); !slices.Contains(checks, "partition_awaits_controller") {
			t.Errorf("health on broker 1 reports %v", checks)
		}

		lan.Heal()
		testwait.Until(t, "broker 1 is ready again", func() bool { return nodes[1].Ready() == nil })
		if brokers, err := kadm.NewClient(client(t, nodes[1])).ListBrokers(t.Context()); err != nil || !slices.Contains(brokers.NodeIDs(), 1) {
			t.Errorf("after its return, the brokers are %v: %v", brokers, err)
		}
	})
}

func TestIsolatedGatewayDisconnectsItsClients(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t, "listeners=PLAINTEXT://127.0.0.1:0,ONE://127.0.0.1:0", "advertised.listeners=ONE://"+frontAddress,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:PLAINTEXT", "listener.name.one.gateway=true")
		lan.Isolate(2) // it leads nothing, so no Metadata response would end a connection

		for range 2 { // the second client has reconnected before the load balancer noticed
			conn, err := bubble.Dial(t, nodes[2].Listeners[1].Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)); err != nil {
				t.Fatal(err)
			}
			closed := make(chan struct{})
			go func() {
				defer close(closed)
				_, _ = io.Copy(io.Discard, conn)
			}()
			testwait.Until(t, "the gateway closes the connection", func() bool {
				select {
				case <-closed:
					return true
				default:
					return false
				}
			})
			if nodes[2].Ready() == nil {
				t.Fatal("a node that is ready has disconnected its client")
			}
		}
	})
}

func TestISROfOneServesWhileTheControllersHaveStopped(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		create, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "pair", -1, -1
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 3}}}
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: kmsg.StringPtr("1")}}
		create.Topics = append(create.Topics, topic)
		if resp, err := create.RequestWith(t.Context(), client(t, nodes[1])); err != nil || resp.Topics[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		lan.Isolate(3)
		await(t, "an ISR of one", nodes[1:2], func(img *controller.Image) bool {
			p := partitionOf(img, "pair")
			return p != nil && p.Leader == 1 && len(p.ISR) == 1
		})
		stopNode(t, nodes[dedicatedController])
		testwait.Until(t, "the lease expires", nodes[1].Partitions.LeaseExpired)
		produce(t, client(t, nodes[1]), "pair", "one")
	})
}
