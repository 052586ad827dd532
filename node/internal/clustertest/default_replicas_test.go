package clustertest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// createWithDescribedFactor creates a topic as Debezium does, with the default.replication.factor from DescribeConfigs, and returns that.
func createWithDescribedFactor(t *testing.T, n *Node, topic string) (factor int16) {
	t.Helper()
	admin := kadm.NewClient(client(t, n))
	described, err := admin.DescribeBrokerConfigs(t.Context(), n.ID)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range described[0].Configs {
		if c.Key == "default.replication.factor" {
			_, _ = fmt.Sscan(c.MaybeValue(), &factor) // the creation rejects 0
		}
	}
	if _, err := admin.CreateTopic(t.Context(), 1, factor, nil, topic); err != nil {
		t.Fatal(err)
	}
	return factor
}

func TestThreeNodesKeepThreeCopies(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]int{"num.partitions=1": 3, "default.replication.factor=1": 1} {
		bubble.Run(t, setting, func(t *testing.T) {
			first := startNode(t, env.NewMem(), "node.id=1", setting)
			produce(t, client(t, first), "early", "one")
			if got := createWithDescribedFactor(t, first, "explicit"); got != 1 {
				t.Errorf("a single node describes the factor %d", got)
			}
			produce(t, client(t, first), "confirmed", "one")
			confirm := operations.AlterTopicAndReplicasOptions{ReplicationFactor: 1}
			confirm.Name = "confirmed"
			if _, err := operations.AlterTopicAndReplicas(t.Context(), target(t, first), confirm); err != nil {
				t.Fatal(err)
			}
			var same kadm.AlterPartitionAssignmentsReq
			same.Assign("early", 0, []int32{1})
			if _, err := kadm.NewClient(client(t, first)).AlterPartitionAssignments(t.Context(), same); err != nil {
				t.Fatal(err)
			}
			join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, first)
			second, third := startNode(t, env.NewMem(), "node.id=2", setting, join), startNode(t, env.NewMem(), "node.id=3", setting, join)
			await(t, "the replicas of the early topic", []*Node{first, second}, func(img *controller.Image) bool {
				return img.Active(3) && len(partitionOf(img, "early").ISR) == want
			})

			stopNode(t, third)
			produce(t, client(t, second), "automatic", "one")
			createWithDescribedFactor(t, second, "described")
			for topic, want := range map[string]int{"early": want, "explicit": 1, "confirmed": 1, "automatic": want, "described": want} {
				await(t, topic, []*Node{second}, func(img *controller.Image) bool { return partitionOf(img, topic) != nil })
				if got := partitionOf(second.Quorum().Image(), topic).Replicas; len(got) != want {
					t.Errorf("%s has the replicas %v, want %d", topic, got, want)
				}
			}
		})
	}
}
