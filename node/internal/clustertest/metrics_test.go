package clustertest

import (
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// scrape returns the node's metrics. It needs no admin listener.
func scrape(n *Node) string {
	rec := httptest.NewRecorder()
	n.Metrics.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	return rec.Body.String()
}

// metricSum adds up a metric without labels, or with the labels given, over nodes.
func metricSum(t *testing.T, nodes []*Node, name string) (sum float64) {
	t.Helper()
	sample := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (\S+)$`)
	for _, n := range nodes {
		for _, m := range sample.FindAllStringSubmatch(scrape(n), -1) {
			v, err := strconv.ParseFloat(m[1], 64)
			if err != nil {
				t.Fatal(err)
			}
			sum += v
		}
	}
	return sum
}

func TestMetricsAddUpOverTheNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		c := client(t, nodes[2], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()))
		ordersOnThree(t, c, nodes)
		produce(t, c, "orders", "one", "two")
		bytes := metricSum(t, nodes[1:], `streambus_topic_bytes_in_total{topic="orders"}`)
		for name, want := range map[string]float64{
			"streambus_active_controller":                                 1,
			`streambus_cluster_brokers{state="active"}`:                   3,
			"streambus_cluster_partitions":                                1,
			"streambus_partitions":                                        3,
			"streambus_leader_partitions":                                 1,
			"streambus_under_replicated_partitions":                       0,
			`streambus_topic_records_in_total{topic="orders"}`:            2,
			`streambus_topic_replication_bytes_in_total{topic="orders"}`:  2 * bytes,
			`streambus_partition_log_bytes{topic="orders",partition="0"}`: 3 * bytes,
		} {
			got := metricSum(t, nodes[1:], name)
			for end := time.Now().Add(20 * time.Second); got != want && time.Now().Before(end); got = metricSum(t, nodes[1:], name) {
				time.Sleep(5 * time.Millisecond) // a node may not know yet what another one has done
			}
			if got != want {
				t.Errorf("%s: %v, want %v", name, got, want)
			}
		}
	})
}
