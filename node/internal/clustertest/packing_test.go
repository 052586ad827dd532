package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// producePackable writes a batch of 10 kB to each partition of orders.
func producePackable(t *testing.T, n *Node, partitions int32) {
	t.Helper()
	c := client(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for p := range partitions {
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: make([]byte, 9930)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTopicDescribeShowsTheSavingOfTheCurrentLeaders(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		cluster := target(t, nodes[1])
		_, err := operations.CreateTopic(t.Context(), cluster, operations.CreateTopicOptions{Name: "orders", Partitions: 6, ReplicationFactor: 3})
		if err != nil {
			t.Fatal(err)
		}
		describe := func() string {
			list, err := operations.DescribeTopics(t.Context(), cluster, []string{"orders"})
			var out strings.Builder
			if err != nil || cli.WriteTopicDescriptions(&out, list) != nil {
				t.Fatal(err)
			}
			return out.String()
		}
		if got := describe(); strings.Contains(got, "packing") {
			t.Errorf("before any batch:\n%s", got)
		}
		producePackable(t, nodes[1], 6)
		expect := func(want string) {
			t.Helper()
			if got := describe(); !strings.Contains(got, "packing saved 98%: ") || !strings.Contains(got, want) {
				t.Errorf("want %q:\n%s", want, got)
			}
		}
		expect(" of the 60.0 kB that brokers 1,2,3 have received since they started\n")
		stopNode(t, nodes[3])
		expect(" of the 40.0 kB that brokers 1,2 have received since they started\n")
	})
}

func TestConsoleShowsTheSavingOfPacking(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders","partitions":2}`)
		producePackable(t, n, 2)
		u.expect("GET /topics/orders", "", 200, fmt.Sprintf("of the 19.5 KiB that broker %d has received since it started", n.ID))
	})
}
