package clustertest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestUncleanElectionAndItsDryRunChooseTheLongestLog(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		first := startNode(t, env.NewMem(), "node.id=1", "admin.listener=127.0.0.1:0", "min.insync.replicas=1")
		disks := map[int]env.FS{}
		brokers := map[int]*Node{}
		start := func(id int) {
			brokers[id] = startNode(t, disks[id], fmt.Sprint("node.id=", id), "process.roles=broker", "controller.quorum.bootstrap.servers="+clusterAddr(t, first))
		}
		for id := 2; id <= 4; id++ {
			disks[id] = env.NewMem()
			start(id)
		}
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{
			Topic: "orders", NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 3, 4}}},
		}}
		if resp, err := create.RequestWith(t.Context(), client(t, first)); err != nil || resp.Topics[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		for id := 2; id <= 4; id++ {
			produce(t, client(t, first), "orders", fmt.Sprint("before ", id))
			stopNode(t, brokers[id])
		}
		start(2)
		start(3)
		onCallAt(t, first).finds("partition_offline waits for broker 4")

		to := target(t, first)
		for _, dryRun := range []bool{true, false} {
			if p := partitionOf(first.Quorum().Image(), "orders"); p.Leader != controller.NoLeader {
				t.Fatalf("broker %d leads before the election", p.Leader)
			}
			list, err := operations.ElectLeaders(t.Context(), to, operations.ElectLeadersOptions{Partitions: []operations.PartitionSelection{{Topic: "orders"}}, Type: "unclean", DryRun: dryRun})
			if err != nil || len(list) != 1 || list[0].Next != 3 {
				t.Fatalf("dry run %v: %+v, %v; want broker 3", dryRun, list, err)
			}
		}
		await(t, "broker 3 leads", []*Node{brokers[3]}, func(img *controller.Image) bool { return partitionOf(img, "orders").Leader == 3 })
		if got := values(t, leader(t, brokers[3], "orders", 0)); len(got) != 2 || got[1] != "before 3" {
			t.Errorf("the new leader has %v", got)
		}
	})
}
