package kafkatools

import (
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPlacementSpreadsRacksAndLoad(t *testing.T) {
	racks := map[int32]string{1: "a", 2: "a", 3: "b", 4: "b", 5: "c", 6: "c"}
	factors := map[topicPartition]int{}
	for p := range int32(12) {
		factors[topicPartition{"orders", p}] = 3
	}
	placed, err := place(factors, racks)
	if err != nil {
		t.Fatal(err)
	}
	var leaders, load [7]int
	for p, replicas := range placed {
		leaders[replicas[0]]++
		used := map[string]bool{}
		for _, id := range replicas {
			load[id]++
			used[racks[id]] = true
		}
		if len(used) != 3 {
			t.Errorf("%v is on %v", p, replicas)
		}
	}
	for id := range racks {
		if leaders[id] != 2 || load[id] != 6 {
			t.Errorf("broker %d has %d leaders and %d replicas", id, leaders[id], load[id])
		}
	}
}

func TestActiveReassignmentIsDescribedAndStaysThrottled(t *testing.T) {
	c, address := fakeCluster(t)
	var mu sync.Mutex
	configs := map[string]string{}
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		mu.Lock()
		defer mu.Unlock()
		switch resp := req.ResponseKind().(type) {
		case *kmsg.ListPartitionReassignmentsResponse:
			resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{{Topic: "orders", Partitions: []reassignment{
				{Partition: 0, Replicas: []int32{0, 5}, AddingReplicas: []int32{0}, RemovingReplicas: []int32{5}},
				{Partition: 1, Replicas: []int32{6, 7}, AddingReplicas: []int32{7}},
			}}}
			return resp, nil, true
		case *kmsg.IncrementalAlterConfigsResponse:
			for _, change := range req.(*kmsg.IncrementalAlterConfigsRequest).Resources[0].Configs {
				configs[change.Name] = deref(change.Value)
			}
			resp.Resources = []kmsg.IncrementalAlterConfigsResponseResource{{}}
			return resp, nil, true
		case *kmsg.AlterPartitionAssignmentsResponse:
			return resp, nil, true
		}
		return nil, nil, false
	})
	reassign := "kafka-reassign-partitions --reassignment-json-file " + write(t, "plan.json", `{"partitions":[{"topic":"orders","partition":0,"replicas":[0]}]}`)
	for _, step := range [][2]string{
		{"kafka-topics --describe", "Adding Replicas: 0\tRemoving Replicas: 5"},
		{reassign + " --execute --additional --throttle 2048", "Successfully started"},
		{reassign + " --verify", "still in progress"},
	} {
		args := append(strings.Fields(step[0]), "--bootstrap-server", address)
		if code, out, stderr := run(t, nil, args[0], args[1:]...); code != 0 || !strings.Contains(out, step[1]) {
			t.Errorf("%s: exit %d\n%s%s", step[0], code, out, stderr)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if want := (map[string]string{leaderRate: "2048", followerRate: "2048", leaderReplicas: "0:5,1:6", followerReplicas: "0:0,1:7"}); !maps.Equal(configs, want) {
		t.Errorf("throttles are %v, want %v", configs, want)
	}
}
