package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startFirstNode starts a node that has served a transaction on the topic orders.
func startFirstNode(t *testing.T, settings ...string) *Node {
	t.Helper()
	n := startNode(t, env.NewMem(), append(settings, "node.id=1", "transaction.state.log.num.partitions=1")...)
	mustTransact(t, n)
	return n
}

func joinNode(t *testing.T, first *Node, id int32, settings ...string) *Node {
	t.Helper()
	return startNode(t, env.NewMem(), append(settings, fmt.Sprint("node.id=", id), "controller.quorum.bootstrap.servers="+clusterAddr(t, first))...)
}

func mustTransact(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := client(t, n, kgo.TransactionalID("shop"))
	defer c.Close()
	err := c.BeginTransaction()
	if err == nil {
		err = c.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr()
	}
	if err = errors.Join(err, c.EndTransaction(ctx, kgo.TryCommit)); err != nil {
		t.Fatalf("transaction: %v", err)
	}
}

func awaitReplicas(t *testing.T, n *Node, replicas, inSync int) {
	t.Helper()
	await(t, fmt.Sprintf("%d replicas, %d of them in sync", replicas, inSync), []*Node{n}, func(img *controller.Image) bool {
		return !slices.ContainsFunc([]string{"orders", kafkaproto.TransactionsTopic}, func(topic string) bool {
			p := partitionOf(img, topic)
			return len(p.Replicas) != replicas || len(p.ISR) != inSync
		})
	})
}

// describedMinISR returns the value and the source of a topic's min.insync.replicas.
func describedMinISR(t *testing.T, n *Node, topic string) string {
	t.Helper()
	described, err := kadm.NewClient(client(t, n)).DescribeTopicConfigs(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	c := described[0].Configs[slices.IndexFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == "min.insync.replicas" })]
	return fmt.Sprint(c.MaybeValue(), " ", c.Source)
}

// underMinISR returns what the description of the cluster, the metrics and the health report say about partitions below their minimum.
func underMinISR(t *testing.T, n *Node) (described, counted int, reported bool) {
	t.Helper()
	d, err := operations.DescribeCluster(t.Context(), target(t, n), operations.DescribeClusterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	h, err := operations.CheckHealth(t.Context(), target(t, n), health.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return d.Totals.UnderMinISR, n.Partitions.Summary().UnderMinISR, strings.Contains(fmt.Sprint(h.Findings), "under_min_isr")
}

func TestMinimumISRRisesWithTheThirdReplica(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		first := startFirstNode(t)
		second := joinNode(t, first, 2, "process.roles=broker")
		awaitReplicas(t, first, 2, 2)
		stopNode(t, second)
		mustTransact(t, first)

		third := joinNode(t, first, 3, "process.roles=broker")
		awaitReplicas(t, first, 3, 2)
		if got, want := describedMinISR(t, first, "orders"), fmt.Sprint("1 ", kmsg.ConfigSourceDefaultConfig); got != want {
			t.Errorf("with two replicas in sync, the minimum is %s", got)
		}
		fourth := joinNode(t, first, 4, "process.roles=broker")
		if _, err := operations.Drain(t.Context(), target(t, first), operations.DrainOptions{Node: 2}); err != nil {
			t.Fatal(err)
		}
		awaitReplicas(t, first, 3, 3)
		for _, topic := range []string{"orders", kafkaproto.TransactionsTopic} {
			if got, want := describedMinISR(t, first, topic), fmt.Sprint("2 ", kmsg.ConfigSourceDefaultConfig); got != want {
				t.Errorf("with three replicas in sync, the minimum of %s is %s", topic, got)
			}
		}

		stopNode(t, third)
		mustTransact(t, first)
		check, err := operations.CheckRestart(t.Context(), target(t, first), 4, nil)
		if err != nil || !strings.Contains(fmt.Sprint(check.Findings), "would_lose_min_isr") {
			t.Errorf("restart check of the second replica: %+v, %v", check, err)
		}
		stopNode(t, fourth)
		awaitReplicas(t, first, 3, 1)
		err = client(t, first, kgo.RecordRetries(1)).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()
		if !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Errorf("a write to one disk: %v", err)
		}
		if described, counted, reported := underMinISR(t, first); described != 2 || counted != 2 || !reported {
			t.Errorf("%d partitions are described as under min ISR, %d are counted, and health reports any: %v", described, counted, reported)
		}
	})
}

func TestLearnerCountsTowardsNoMinimum(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		first := startFirstNode(t, "min.insync.replicas=2", "transaction.state.log.min.isr=2")
		// A broker without a process never fetches.
		registered, err := first.Quorum().Submit(t.Context(), controller.RegisterBroker{ID: 2, Incarnation: [16]byte{2}})
		if err == nil {
			_, err = first.Quorum().Submit(t.Context(), controller.UnfenceBroker{ID: 2, Epoch: registered.(controller.RegisterBrokerResult).Epoch})
		}
		if err != nil {
			t.Fatal(err)
		}
		awaitReplicas(t, first, 2, 1)
		mustTransact(t, first)
		await(t, "the fencing of broker 2", []*Node{first}, func(img *controller.Image) bool { return !img.Active(2) })
		if described, counted, reported := underMinISR(t, first); described != 0 || counted != 0 || reported {
			t.Errorf("%d partitions are described as under min ISR, %d are counted, and health reports any: %v", described, counted, reported)
		}
	})
}

// The steps are those of the manual's decommission procedure. Either node may be the one that stays.
func TestOneNodeBecomesTwoAndOneAgain(t *testing.T) {
	t.Parallel()
	for _, leaving := range []int32{1, 2} {
		bubble.Run(t, fmt.Sprint("node ", leaving, " leaves"), func(t *testing.T) {
			nodes := map[int32]*Node{1: startFirstNode(t)}
			nodes[2] = joinNode(t, nodes[1], 2)
			staying := nodes[3-leaving]
			awaitReplicas(t, nodes[1], 2, 2)
			if _, err := operations.Drain(t.Context(), target(t, staying), operations.DrainOptions{Node: leaving}); err != nil {
				t.Fatal(err)
			}
			testwait.Until(t, "two voters", func() bool {
				d, err := operations.DescribeCluster(t.Context(), target(t, staying), operations.DescribeClusterOptions{})
				return err == nil && slices.Contains(d.Nodes[1].Roles, "controller")
			})
			if _, err := operations.RemoveVoter(t.Context(), target(t, staying), leaving); err != nil {
				t.Fatal(err)
			}
			stopNode(t, nodes[leaving])
			await(t, "the fencing", []*Node{staying}, func(img *controller.Image) bool {
				b, _ := img.Broker(leaving)
				return b.Fenced
			})
			if _, err := operations.RemoveNode(t.Context(), target(t, staying), leaving); err != nil {
				t.Fatal(err)
			}
			awaitReplicas(t, staying, 1, 1)
			mustTransact(t, staying)

			joinNode(t, staying, 3)
			awaitReplicas(t, staying, 2, 2)
		})
	}
}
