package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/kafkaproto"
)

// A voter returns from a disk snapshot and forms a majority with a lagging one. The third has created a topic and has
// received and given away a partition in the history that this loses.
func TestDivergedNodeRestartsAndQuarantinesTheLogsOfItsHistory(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const diverged, restored, lagging = 1, 2, 3
		lan := faultynet.New(t, bubble.Net(t))
		var nodes [4]*Node
		disks := [4]*env.MemFS{nil, env.NewMem(), env.NewMem(), env.NewMem()}
		start := func(id int) {
			e := bubble.Env(t)
			e.FS, e.Net = disks[id], lan.Host(int32(id), e.Net)
			n, err := tryNodeIn(t, e, fmt.Sprintf("node.id=%d", id), fmt.Sprintf("cluster.listener=127.0.0.1:910%d", id),
				"controller.quorum.voters=1@127.0.0.1:9101,2@127.0.0.1:9102,3@127.0.0.1:9103")
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { stopNode(t, n) })
			nodes[id] = n
		}
		startAll := func(ids ...int) {
			var starting sync.WaitGroup
			for _, id := range ids {
				starting.Go(func() { start(id) })
			}
			if starting.Wait(); t.Failed() {
				t.FailNow()
			}
		}
		submit := func(c controller.Command) {
			t.Helper()
			if _, err := nodes[restored].Quorum().Submit(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		create := func(name string, broker int32) kafkaproto.TopicPartition {
			t.Helper()
			submit(controller.CreateTopics{Topics: []controller.CreateTopic{{
				Name: name, NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{broker}}},
			}}})
			produce(t, client(t, nodes[restored]), name, "record")
			topic, _ := nodes[restored].Quorum().Image().Topic(name)
			return kafkaproto.TopicPartition{Topic: topic.ID}
		}
		startAll(diverged, restored, lagging)
		moved := create("moved", restored)
		create("given", diverged)
		stopNode(t, nodes[lagging])
		time.Sleep(time.Second)
		snapshot := disks[restored].CrashClone(vfs.CrashCloneCfg{})
		lost := create("lost", diverged)
		submit(controller.AlterReassignments{Partitions: []controller.Reassignment{
			{Topic: "moved", Replicas: []int32{diverged}}, {Topic: "given", Replicas: []int32{restored}},
		}})
		await(t, "the move", nodes[1:2], func(img *controller.Image) bool {
			return slices.Equal(partitionOf(img, "moved").Replicas, []int32{diverged}) && slices.Equal(partitionOf(img, "given").Replicas, []int32{restored})
		})

		lan.Isolate(diverged)
		stopNode(t, nodes[restored])
		disks[restored] = snapshot
		startAll(restored, lagging)
		lan.Heal()
		if err := nodes[diverged].Wait(); !errors.Is(err, controller.ErrDiverged) || nodes[diverged].Ready() == nil {
			t.Fatalf("the node has ended with %v", err)
		}
		stopNode(t, nodes[diverged])
		startAll(diverged)

		create("new", diverged)
		if _, ok := nodes[diverged].Quorum().Image().Topic("lost"); ok {
			t.Error("the node still has its own history")
		}
		await(t, "the replica that it has deleted is offline, and not empty", nodes[1:2], func(img *controller.Image) bool {
			return partitionOf(img, "given").Leader == controller.NoLeader
		})
		quarantined := nodes[diverged].LogDirs[0].Engine.Stats().Quarantined
		if !slices.Contains(quarantined, lost) || !slices.Contains(quarantined, moved) {
			t.Errorf("quarantined are %v, want %v and %v", quarantined, lost, moved)
		}
	})
}
