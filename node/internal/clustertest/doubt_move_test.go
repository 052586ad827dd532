package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// An operator moves a partition in doubt off its broker, which then crashes. The new, empty replica must not take over.
func TestReassignmentWaitsForAReplicaInDoubt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, disks, _ := startThree(t)
		c := client(t, nodes[1])
		if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, nil, "single"); err != nil {
			t.Fatal(err)
		}
		await(t, "the topic", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "single") != nil })
		produce(t, c, "single", "kept")
		topic, _ := nodes[1].Quorum().Image().Topic("single")
		from := topic.Partitions[0].Leader
		to := from%3 + 1
		via := nodes[to]
		if err := nodes[from].LogDirs[0].Directory.SetInDoubt([]kafkaproto.TopicPartition{{Topic: topic.ID}}); err != nil {
			t.Fatal(err)
		}
		stopNode(t, nodes[from])
		settings := []string{fmt.Sprintf("node.id=%d", from), "controller.quorum.bootstrap.servers=" + clusterAddr(t, via)}
		back := startNode(t, disks[from], settings...)
		move := controller.AlterReassignments{Partitions: []controller.Reassignment{{Topic: "single", Replicas: []int32{to}}}}
		if _, err := via.Quorum().Submit(t.Context(), move); err != nil {
			t.Fatal(err)
		}
		waits := func() {
			t.Helper()
			time.Sleep(time.Minute)
			if p := partitionOf(via.Quorum().Image(), "single"); !p.Moving() || slices.Contains(p.ISR, to) || len(back.LogDirs[0].Directory.InDoubt()) != 1 {
				t.Fatalf("the partition is %+v, in doubt: %v", p, back.LogDirs[0].Directory.InDoubt())
			}
		}
		waits()
		crashed := disks[from].Crash(0, nil)
		stopNode(t, back)
		back = startNode(t, crashed, settings...)
		waits()

		stopNode(t, back)
		startNode(t, crashed, append(settings, "unsafe.accept.corruption=true")...)
		await(t, "the reassignment", []*Node{via}, func(img *controller.Image) bool { return !partitionOf(img, "single").Moving() })
		if got := values(t, leader(t, via, "single", 0)); len(got) != 1 || got[0] != "kept" {
			t.Errorf("the new replica has %v", got)
		}
	})
}
