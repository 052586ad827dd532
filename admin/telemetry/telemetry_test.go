package telemetry

import (
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

var discard = slog.New(slog.DiscardHandler)

func scrape(t testing.TB, m *Metrics) string {
	t.Helper()
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics", nil))
	body, err := io.ReadAll(rec.Body)
	if err != nil || rec.Code != 200 {
		t.Fatalf("scrape: %d, %v", rec.Code, err)
	}
	return string(body)
}

type fakeReplicas struct{}

func (fakeReplicas) Partitions() []*partition.Partition { return nil }
func (fakeReplicas) Summary() partition.Summary {
	return partition.Summary{Leaders: 1, UnderReplicated: 2, UnderMinISR: 3, AtMinISR: 4, Reassigning: 5, OfflineReplicas: 6, ISRShrinks: 7, ISRExpands: 8, FailedISRUpdates: 9}
}
func (fakeReplicas) TopicTraffic() []partition.TopicTraffic {
	store := &partition.StoreTraffic{Traffic: &remotelog.Traffic{}, Stock: remotelog.Stock{WaitingBytes: 13, Bytes: 14}}
	store.CopiedBytes.Store(12)
	return []partition.TopicTraffic{{
		Topic: "orders", MessagesIn: 1, BytesIn: 2, BytesOut: 3, BytesRejected: 4, ReplicationBytesIn: 5, ReplicationBytesOut: 6, Store: store,
	}}
}
func (fakeReplicas) Bounds(id kafkaproto.TopicPartition) (partition.Bounds, bool) {
	return partition.Bounds{Start: 5, HighWatermark: 25, MinInSync: 2}, id.Partition == 0
}

// behind has a group that has read one partition to its end, and is 7 records behind in another one.
func behind() *lag.Sample {
	orders := lag.Topic{Name: "orders", Logs: make([]lag.Log, 2), Committed: 2, Partitions: []lag.Partition{
		{ID: 0, Committed: 25, End: 25, Since: -1}, {ID: 1, Committed: 3, End: 10, Records: 7, Since: kafkaproto.Timestamp(time.Now().Add(-time.Minute).UnixMilli())},
	}}
	return &lag.Sample{Groups: []lag.Group{{
		Name: "billing", Membership: diagnosis.Membership{Members: make([]diagnosis.Member, 2), Epoch: 4}, Topics: []lag.Topic{orders},
		State: diagnosis.Stuck, Warning: true, Wait: 50 * time.Second,
	}}}
}

// source is node 1 of two, and the active controller.
func source(t testing.TB) Source {
	metadata := image(t)
	return Source{
		Iceberg: func() []icebergstatus.Topic { return nil },
		NodeID:  1, Replicas: fakeReplicas{},
		Image:        func() *controller.Image { return metadata },
		Offline:      func() int { return 1 },
		ShareBacklog: func() (int64, int) { return 0, 0 },
		SlowDisks:    func() []partition.SlowDisk { return nil },
		WriteAges:    func() []env.WriteAge { return []env.WriteAge{{Dir: "data"}} },
		Engine: func() log.Stats {
			return log.Stats{Logs: 7, Syncs: 3, Full: true, WrittenByCause: map[string]int64{"wal": 1}}
		},
		Controller:   func() (int32, int32, bool) { return 1, 4, true },
		Lag:          behind,
		MostSeries:   50_000,
		Broker:       func() broker.Stats { return broker.Stats{FetchSessions: 3, EvictedSessions: 1} },
		Groups:       func() map[string]int { return map[string]int{"Stable": 3, "Reconciling": 2} },
		Certificates: func() map[string]time.Time { return map[string]time.Time{"SSL": time.Now().Add(time.Hour)} },
	}
}

// busy returns the metrics of a node on which every counted event has occurred once.
func busy(t *testing.T) *Metrics {
	m := New(discard)
	m.Watch(source(t))
	b := m.BrokerEvents()
	b.ConnectionOpened("PLAINTEXT")
	b.ConnectionRefused("PLAINTEXT", "max.connections")
	b.ConnectionFailed("PLAINTEXT", errors.New("no"))
	b.Login("SASL_SSL", "PLAIN", true)
	b.Login("SASL_SSL", "PLAIN", false)
	m.AdminRefused("host")
	b.Request(broker.RequestEvent{Key: 0, BytesIn: 100, BytesOut: 20, Handling: time.Millisecond})
	b.PartitionError(0, kafkaproto.ErrKafkaStorageError.Num)
	b.PartitionError(1, 9999)
	b.TransactionEnded(2, true)
	b.ClientMetricsRefused(kafkaproto.ErrTelemetryTooLarge.Num)
	m.LogEvents().Synced(time.Millisecond)
	m.QuorumEvents().BatchCommitted(3, 100, time.Millisecond)
	groups := m.GroupEvents()
	groups.Loaded(3, 100, time.Millisecond)
	groups.Failed(3, errors.New("no"))
	groups.Appended(3, 12, 5)
	m.DeadLetters(3, nil)
	m.DisklessRequest(objstore.Request{Call: "list"})
	m.WatchDiskless(func() diskless.Status { return diskless.Status{} })
	m.StoreRequest(objstore.Request{Call: "put", Bytes: 5, Took: time.Second})
	return m
}

func TestEventsShowInAScrape(t *testing.T) {
	expect(t, scrape(t, busy(t)),
		`streambus_connections{listener="PLAINTEXT"} 1`,
		`streambus_request_seconds_count{api="Produce"} 1`,
		`streambus_partition_errors_total{api="Produce",error="KAFKA_STORAGE_ERROR"} 1`,
		`streambus_log_logs 7`, `streambus_log_syncs_total 3`, `streambus_log_full 1`, `streambus_tier_waiting_bytes 13`, `streambus_log_sync_seconds_count 1`,
		`streambus_partitions 0`, `streambus_active_controller 1`, `streambus_controller_epoch 4`,
		`streambus_metadata_events_total 3`, `go_goroutines `,
		`streambus_groups{state="Reconciling"} 2`,
		`streambus_groups{state="Stable"} 3`, `streambus_groups{state="Empty"} 0`, `streambus_group_coordinator_load_seconds_count 1`,
		`streambus_group_coordinator_failures_total 1`, `streambus_group_coordinator_records_total 12`,
		`streambus_group_coordinator_writes_total 5`, `streambus_group_coordinator_batches_total 1`,
		`streambus_transactions_total{result="commit",version="2"} 1`,
		`streambus_client_metrics_errors_total{error="TELEMETRY_TOO_LARGE"} 1`,
		`streambus_leader_partitions 1`, `streambus_under_replicated_partitions 2`, `streambus_under_min_isr_partitions 3`,
		`streambus_at_min_isr_partitions 4`, `streambus_reassigning_partitions 5`, `streambus_offline_replicas 6`,
		`streambus_isr_shrinks_total 7`, `streambus_isr_expands_total 8`, `streambus_isr_failed_updates_total 9`,
		`streambus_topic_records_in_total{topic="orders"} 1`, `streambus_topic_bytes_in_total{topic="orders"} 2`,
		`streambus_topic_bytes_out_total{topic="orders"} 3`, `streambus_topic_bytes_rejected_total{topic="orders"} 4`,
		`streambus_topic_replication_bytes_in_total{topic="orders"} 5`, `streambus_topic_replication_bytes_out_total{topic="orders"} 6`,
	)
}

func TestGroupsAndTopicsShowUnderTheNamesOfKafkaExporter(t *testing.T) {
	text := scrape(t, busy(t))
	expect(t, text,
		`streambus_group_members{group="billing"} 2`, `streambus_group_lag_records{group="billing",topic="orders"} 7`,
		`streambus_group_lag_seconds{group="billing",topic="orders"} 60.`,
		`streambus_group_diagnosis{group="billing",state="stuck",severity="warning"} 1`, `streambus_group_rebalances_total{group="billing"} 4`,
		`streambus_group_wait_seconds{group="billing"} 50`,
		`kafka_brokers 1`, `kafka_broker_info{id="1",address="a:9092"} 1`, `kafka_topic_partitions{topic="orders"} 3`,
		`kafka_topic_partition_current_offset{topic="orders",partition="0"} 25`, `kafka_topic_partition_oldest_offset{topic="orders",partition="0"} 5`,
		`kafka_topic_partition_leader{topic="orders",partition="0"} 1`, `kafka_topic_partition_leader_is_preferred{topic="orders",partition="0"} 1`,
		`kafka_topic_partition_replicas{topic="orders",partition="0"} 2`, `kafka_topic_partition_in_sync_replica{topic="orders",partition="0"} 2`,
		`kafka_topic_partition_under_replicated_partition{topic="orders",partition="0"} 0`, `no kafka_topic_partition_leader{topic="orders",partition="1"}`,
		`kafka_consumergroup_members{consumergroup="billing"} 2`,
		`kafka_consumergroup_current_offset{consumergroup="billing",topic="orders",partition="1"} 3`,
		`kafka_consumergroup_lag{consumergroup="billing",topic="orders",partition="1"} 7`,
		`kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 7`,
		`kafka_consumergroup_current_offset_sum{consumergroup="billing",topic="orders"} 28`,
	)
}

func TestANodeWithoutABrokerServesWhatItHas(t *testing.T) {
	m, s := New(discard), source(t)
	s.Replicas = nil
	m.Watch(s)
	expect(t, scrape(t, m), "streambus_partitions 0", "streambus_cluster_topics 1", "no streambus_leader_partitions")
}
