package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// Users of other consoles see a lag that never ends once the last record of a partition was written in a transaction (kafbat/kafka-ui#1039): what
// follows it is a marker, which no consumer reads.
func TestConsoleLagIgnoresTrailingMarker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		createOrders(t, n)
		producer := client(t, n, kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("tx"))
		transact(t, producer, "one")
		transact(t, producer, "two")
		for _, c := range []struct {
			offset int64
			want   string
		}{{1, "1"}, {3, "0"}} { // the markers are at 1 and 3
			commitAll(t, adminOf(t, n), c.offset, "billing")
			u.expect("GET /group?name=billing", "", 200, `<dt>Total lag</dt><dd class="number">`+c.want+"<")
		}
		u.expect("GET /v1/groups/billing", "", 200, `"committed":3,"logEnd":4,"lag":0`)
	})
}

// Other consoles call groups of the newer protocols dead (redpanda-data/console#1815, provectus/kafka-ui#4544).
func TestConsoleShowsMembersOfEachProtocol(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t, "group.consumer.min.heartbeat.interval.ms=1", "group.consumer.heartbeat.interval.ms=50", "group.consumer.assignment.interval.ms=0")
		createOrders(t, n)
		const stable = ">Stable<"
		for group, option := range map[string]kgo.Opt{"classic": kgo.ConsumerGroup("classic"), "consumer": kgo.ConsumerGroup("consumer"), "share": kgo.ShareGroup("share")} {
			options := []kgo.Opt{option, kgo.ConsumeTopics("orders")}
			if group == "consumer" {
				options = append(options, kgo.ServerSideBalancer())
			}
			client(t, n, options...)
			testwait.Until(t, "a member of the "+group+" group reads", func() bool {
				_, page := u.call("GET /group?name="+group, "")
				return strings.Contains(page, "<dt>Type</dt><dd>"+group+"<") && strings.Contains(page, stable) && strings.Contains(page, "orders: 0")
			})
			u.expect("GET /groups?type="+group, "", 200, ">"+group+`</a></td><td><span class="badge good">Current</span></td><td>`+group+`</td><td>Stable</td><td class="number">1</td>`)
			u.expect("GET /group?name="+group, "", 200, "Reset offsets")
		}
	})
}

func TestLagIsALowerBoundWhilePartitionsHaveNoCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		admin := adminOf(t, n)
		if _, err := admin.CreateTopic(t.Context(), 3, 1, nil, "orders"); err != nil {
			t.Fatal(err)
		}
		producer := client(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for _, partition := range []int32{0, 0, 0, 1} {
			if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		commitAll(t, admin, 1, "billing") // in partition 0
		u.expect("GET /group?name=billing", "", 200, `<dt>Total lag</dt><dd class="number">≥ 2<`)
		u.expect("GET /groups", "", 200, "≥ 2<")
		u.expect("GET /v1/groups?details=true", "", 200, `"lag":2,"uncountedPartitions":1`)
		u.expect("GET /v1/groups/billing", "", 200, `"totalLag":2,"uncountedPartitions":1`)
		for request, want := range map[string]string{
			"GET /":        "The lag charts omit partitions without a committed offset",
			"GET /metrics": `streambus_group_uncommitted_partitions{group="billing",topic="orders"} 2`,
		} {
			testwait.Until(t, want, func() bool {
				time.Sleep(time.Second) // for the next sample
				_, page := u.call(request, "")
				return strings.Contains(page, want)
			})
		}
	})
}
