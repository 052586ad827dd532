package clustertest

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// These tests cause incidents, and check the series that the alerts of Strimzi and Confluent and the users of kafka_exporter read.

// seriesValues maps a series to its values on all nodes that have it, sorted and separated by spaces. It thus shows a missing or duplicate one.
type seriesValues map[string]string

// check scrapes the default page and both projects' pages. A series that both projects have must be the same on their pages.
func (want seriesValues) check(nodes []*Node) error {
	pages := map[string][]string{}
	for _, query := range []string{"", "names=strimzi", "names=confluent&role=broker", "names=confluent&role=controller"} {
		project, _, _ := strings.Cut(query, "&")
		for _, n := range nodes {
			rec := httptest.NewRecorder()
			n.Metrics.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?"+query, nil))
			pages[project] = append(pages[project], strings.Split(rec.Body.String(), "\n")...)
		}
	}
	for name, values := range want {
		found := false
		for project, lines := range pages {
			var got []string
			for _, line := range lines {
				if value, ok := strings.CutPrefix(line, name+" "); ok {
					got = append(got, value)
				}
			}
			slices.Sort(got)
			if len(got) > 0 && strings.Join(got, " ") != values {
				return fmt.Errorf("%s on /metrics?%s is %v, want [%s]", name, project, got, values)
			}
			found = found || len(got) > 0
		}
		if !found && values != "" {
			return fmt.Errorf("%s is missing, want [%s]", name, values)
		}
	}
	return nil
}

// settleOn waits for the values, and checks that they then last for two samples, as an alert that keeps firing needs.
func (want seriesValues) settleOn(t *testing.T, nodes ...*Node) {
	t.Helper()
	testwait.NoError(t, func() error {
		<-time.After(time.Second) // a scrape interval in virtual time; scrapes are too expensive for a tight loop
		return want.check(nodes)
	})
	for range 2 {
		<-time.After(history.Step) // virtual time
		if err := want.check(nodes); err != nil {
			t.Fatalf("the values did not last: %v", err)
		}
	}
}

func partitionSeries(name, topic string) string {
	return fmt.Sprintf(`%s{topic=%q,partition="0"}`, name, topic)
}

func TestSeriesOfDeadBrokerAndLostQuorum(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t)
		o.must("POST /v1/topics", `{"topic":"single","replicaAssignment":"3"}`)
		o.must("POST /v1/topics", `{"topic":"strict","replicaAssignment":"1:3","configs":{"min.insync.replicas":"2"}}`)
		produce(t, client(t, c.nodes[1]), "strict", "one", "two")
		seriesValues{
			"kafka_brokers": "3",
			"kafka_controller_kafkacontroller_activecontrollercount":                      "0 0 1",
			"kafka_controller_kafkacontroller_offlinepartitionscount":                     "0",
			partitionSeries("kafka_topic_partition_under_replicated_partition", "single"): "0",
			partitionSeries("kafka_cluster_partition_insyncreplicascount", "strict"):      "0 2",
			partitionSeries("kafka_log_log_logendoffset", "strict"):                       "2 2",
		}.settleOn(t, c.nodes[1:]...)

		stopNode(t, c.nodes[3])
		await(t, "broker 3 leaves the ISR", c.nodes[1:2], func(img *controller.Image) bool { return len(partitionOf(img, "strict").ISR) == 1 })
		produce(t, client(t, c.nodes[1], kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())), "strict", "uncommitted")
		incident := seriesValues{
			`kafka_topic_partitions{topic="single"}`:                                      "1",
			"kafka_controller_kafkacontroller_offlinepartitionscount":                     "1",
			partitionSeries("kafka_topic_partition_under_replicated_partition", "single"): "1",
			partitionSeries("kafka_topic_partition_replicas", "single"):                   "1",
			partitionSeries("kafka_topic_partition_in_sync_replica", "single"):            "0",
			partitionSeries("kafka_topic_partition_leader_is_preferred", "single"):        "0",
			partitionSeries("kafka_topic_partition_leader", "single"):                     "",
			partitionSeries("kafka_topic_partition_current_offset", "single"):             "",
			partitionSeries("kafka_topic_partition_oldest_offset", "single"):              "",
			partitionSeries("kafka_topic_partition_under_replicated_partition", "strict"): "1",
			partitionSeries("kafka_topic_partition_current_offset", "strict"):             "2",
			partitionSeries("kafka_log_log_logendoffset", "strict"):                       "3",
			partitionSeries("kafka_cluster_partition_underminisr", "strict"):              "1",
		}
		incident.settleOn(t, c.nodes[1:3]...)
		seriesValues{
			"kafka_brokers": "2",
			"kafka_controller_kafkacontroller_fencedbrokercount":    "1",
			"kafka_server_replicamanager_underreplicatedpartitions": "0 1",
			"kafka_server_replicamanager_underminisrpartitioncount": "0 1",
		}.settleOn(t, c.nodes[1:3]...)

		stopNode(t, c.nodes[2])
		incident["kafka_controller_kafkacontroller_activecontrollercount"] = "0"
		incident[`kafka_server_raftmetrics_current_state{current_state="unattached"}`] = "1"
		incident["kafka_server_raftmetrics_current_leader"] = "-1"
		incident.settleOn(t, c.nodes[1])
		if (seriesValues{"kafka_server_raftmetrics_current_epoch": "0"}).check(c.nodes[1:2]) == nil {
			t.Error("the quorum's epoch was reset")
		}
	})
}

func TestOneBrokerReportsTheClusterWithoutAController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		want := seriesValues{
			"kafka_brokers":                                                   "3",
			`kafka_topic_partitions{topic="orders"}`:                          "8",
			"kafka_controller_kafkacontroller_offlinepartitionscount":         "0",
			"kafka_controller_kafkacontroller_globaltopiccount":               "1",
			partitionSeries("kafka_topic_partition_replicas", "orders"):       "3",
			partitionSeries("kafka_topic_partition_leader", "orders"):         "1",
			partitionSeries("kafka_topic_partition_current_offset", "orders"): "0",
		}
		lan.Isolate(dedicatedController)
		want["kafka_controller_kafkacontroller_activecontrollercount"] = "0 0 0"
		want.settleOn(t, nodes[1:4]...)

		// The reporter and leader dies too, and no controller fences it.
		stopNode(t, nodes[1])
		want["kafka_controller_kafkacontroller_activecontrollercount"] = "0 0"
		want[partitionSeries("kafka_topic_partition_current_offset", "orders")] = ""
		want.settleOn(t, nodes[2:4]...)
	})
}

func TestSeriesOfFailedDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewFaultFS(env.NewMem())
		n, _ := startOnCall(t, disk, twoDirs)
		inOther := spread(t, n, "orders")
		seriesValues{"kafka_log_logmanager_offlinelogdirectorycount": "0"}.settleOn(t, n)
		failOther(disk)
		testwait.Until(t, "the directory fails", func() bool { return produceTo(t, n, "orders", inOther[0], "x") != nil && n.countOffline(t) == 1 })
		failed := fmt.Sprintf(`{topic="orders",partition="%d"}`, inOther[0])
		seriesValues{
			"kafka_log_logmanager_offlinelogdirectorycount":             "1",
			"kafka_server_replicamanager_offlinereplicacount":           "4",
			"kafka_controller_kafkacontroller_offlinepartitionscount":   "4",
			"kafka_topic_partition_under_replicated_partition" + failed: "1",
			"kafka_topic_partition_current_offset" + failed:             "",
			"kafka_log_log_logendoffset" + failed:                       "",
		}.settleOn(t, n)
	})
}

func TestUncleanElectionIsCountedAndOutlastsTheController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t)
		elections := func(values string) seriesValues {
			return seriesValues{
				"kafka_controller_controllerstats_uncleanleaderelections_total": values,
				"kafka_controller_controllerstats_uncleanleaderelectionspersec": values,
				"streambus_unclean_elections_total":                             values,
			}
		}
		brokers := map[int]*Node{}
		disks := map[int]env.FS{4: env.NewMem(), 5: env.NewMem()}
		start := func(id int) {
			brokers[id] = startNode(t, disks[id], slices.Concat(c.settings, []string{fmt.Sprint("node.id=", id), "process.roles=broker"})...)
		}
		start(4)
		start(5)
		o.must("POST /v1/topics", `{"topic":"moved","replicaAssignment":"1"}`)
		c.reassign("moved", 2)
		await(t, "the reassignment", c.nodes[1:], func(img *controller.Image) bool { p := partitionOf(img, "moved"); return p != nil && p.Leader == 2 })
		o.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"4:5"}`)
		for id := 4; id <= 5; id++ {
			produce(t, client(t, c.nodes[1]), "orders", "one")
			stopNode(t, brokers[id])
		}
		start(4)
		want := elections("0 0 0") // a reassignment and a failover are clean
		want[partitionSeries("kafka_topic_partition_under_replicated_partition", "orders")] = "1"
		want.settleOn(t, c.nodes[1:]...)
		seriesValues{partitionSeries("kafka_cluster_partition_insyncreplicascount", "orders"): "0"}.settleOn(t, brokers[4])

		if _, err := operations.ElectLeaders(t.Context(), o.target, operations.ElectLeadersOptions{Partitions: []operations.PartitionSelection{{Topic: "orders"}}, Type: "unclean"}); err != nil {
			t.Fatal(err)
		}
		elections("0 1 1 1").settleOn(t, c.nodes[1], c.nodes[2], c.nodes[3], brokers[4])
		active, _, _ := c.nodes[1].Quorum().Leader()
		stopNode(t, c.nodes[active])
		elections("1 1").settleOn(t, slices.Concat(c.nodes[1:active], c.nodes[active+1:])...)
	})
}

// groupLag is the lag of the group billing on the topic orders.
func groupLag(records string) seriesValues {
	return seriesValues{
		`kafka_consumergroup_members{consumergroup="billing"}`:                          "0",
		`kafka_consumergroup_lag{consumergroup="billing",topic="orders",partition="0"}`: records,
		`kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"}`:           records,
		`streambus_group_lag_records{group="billing",topic="orders"}`:                   records,
	}
}

func TestLagOutlastsItsCoordinatorAndItsPartitionLeader(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t, "offsets.topic.replication.factor=3")
		o.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"1"}`)
		producer := client(t, c.nodes[1])
		produce(t, producer, "orders", "one", "two")
		commitAll(t, kadm.NewClient(producer), 1, "billing")
		c.reassign(kafkaproto.OffsetsTopic, 2, 3, 1)
		testwait.Until(t, "node 2 is the coordinator", func() bool {
			_, _ = adminOf(t, c.nodes[1]).ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{kafkaproto.OffsetsTopic: {0: {}}})
			return partitionOf(c.nodes[1].Quorum().Image(), kafkaproto.OffsetsTopic).Leader == 2
		})
		groupLag("1").settleOn(t, c.nodes[1:]...)

		stopNode(t, c.nodes[2])
		produce(t, producer, "orders", "three")
		groupLag("2").settleOn(t, c.nodes[1], c.nodes[3])

		c.start(2)
		o.await("the quorum and the ISRs recover", func(r *health.Report) bool { return r.Healthy })
		stopNode(t, c.nodes[1])
		want := groupLag("2")
		want["kafka_controller_kafkacontroller_offlinepartitionscount"] = "1"
		want.settleOn(t, c.nodes[2:]...)
	})
}

func TestLagCountsDeletedRecordsAndShowsTruncation(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, _ := startOnCall(t, env.NewMem())
		admin := createOrders(t, n)
		commitAll(t, admin, 0, "billing")
		produce(t, client(t, n), "orders", "one", "two", "three")
		if _, err := leader(t, n, "orders", 0).DeleteRecords(3); err != nil {
			t.Fatal(err)
		}
		groupLag("3").settleOn(t, n)
		commitAll(t, admin, 5, "billing")
		seriesValues{`kafka_consumergroup_lag{consumergroup="billing",topic="orders",partition="0"}`: "-2"}.settleOn(t, n)
	})
}

// Some of the groups have the partition's leader as their coordinator, and others must ask it.
func TestLagGrowsBehindAnUnreadableRecord(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := &badSectorFS{FS: env.NewMem()}
		nodes, _ := startThreeOn(t, [4]env.FS{1: disk, 2: env.NewMem(), 3: env.NewMem()}, "offsets.topic.num.partitions=3")
		topicsOn(t, nodes[1], 1)
		groups := []string{"a", "b", "c"} // one in each partition of __consumer_offsets
		commitAll(t, adminOf(t, nodes[1]), 1, groups...)
		samplers := []*lag.Sampler{nodes[1].NewLagSampler(), nodes[2].NewLagSampler(), nodes[3].NewLagSampler()}
		since := map[string]kafkaproto.Timestamp{}
		for _, group := range groups {
			since[group] = lagOf(t, samplers, group).Since
		}
		disk.fail(t, nodes[1], syscall.EIO)
		produce(t, client(t, nodes[1]), "orders", "3")
		if unread := leader(t, nodes[1], "orders", 0).FindUnread(1, 4); unread.Since >= 0 {
			t.Fatal("the record is readable")
		}
		for _, group := range groups {
			if p := lagOf(t, samplers, group); p.Records != 3 || p.Since < 0 || p.Since != since[group] {
				t.Errorf("group %s: %+v, want 3 records since %d", group, p, since[group])
			}
		}
	})
}
