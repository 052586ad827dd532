package telemetry

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// node/internal/clustertest/metrics_incidents_test.go has the incidents that whole nodes can stage.

func scrapeWith(m *Metrics, query string) *httptest.ResponseRecorder {
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?"+query, nil))
	return rec
}

func TestSummedTopicsKeepTheirIncidents(t *testing.T) {
	m, s := New(discard), source(t)
	s.MostSeries = fixedSeries
	m.Watch(s)
	expect(t, scrape(t, m),
		`kafka_consumergroup_lag{consumergroup="billing",topic="(other)",partition=""} 7`+"\n",
		`kafka_topic_partition_leader_is_preferred{topic="(other)",partition=""} 1`+"\n",
		`kafka_topic_partition_replicas{topic="(other)",partition=""} 4`+"\n", // of the led and the leaderless partition
		`kafka_topic_partition_current_offset{topic="(other)",partition=""} 25`+"\n")
}

type newLeader struct{ fakeReplicas }

func (newLeader) Bounds(id kafkaproto.TopicPartition) (partition.Bounds, bool) {
	return partition.Bounds{Start: 5, HighWatermark: 20, End: 25, CatchingUp: true}, id.Partition == 0
}

func TestNewLeaderReportsNoOffsetThatMayHaveFallen(t *testing.T) {
	m, s := New(discard), source(t)
	s.Replicas = newLeader{}
	m.Watch(s)
	expect(t, scrape(t, m), "no kafka_topic_partition_current_offset{", `kafka_topic_partition_oldest_offset{topic="orders",partition="0"} 5`)
}

// fixedBounds leads no partition, and counts the calls.
type fixedBounds struct {
	fakeReplicas
	bounds partition.Bounds
	calls  int
}

func (f *fixedBounds) Bounds(kafkaproto.TopicPartition) (partition.Bounds, bool) {
	f.calls++
	return f.bounds, false
}

// A node deletes a topic's replicas before the image that the metrics read has lost the topic.
func TestDeletedReplicaIsNotOffline(t *testing.T) {
	for _, failed := range []bool{false, true} {
		m, s := New(discard), source(t)
		s.Replicas = &fixedBounds{bounds: partition.Bounds{Offline: failed}}
		m.Watch(s)
		expect(t, scrapeWith(m, "names=strimzi").Body.String(), fmt.Sprintln(offlinePartitionsMBean, 1+oneIf(failed))) // partition 2 is leaderless
		expect(t, scrape(t, m), fmt.Sprintln(`kafka_topic_partition_under_replicated_partition{topic="orders",partition="0"}`, oneIf(failed)))
	}
}

func TestControllersJobReadsNoReplica(t *testing.T) {
	m, s, replicas := New(discard), source(t), &fixedBounds{}
	s.Replicas = replicas
	m.Watch(s)
	for _, job := range []struct {
		role  string
		calls int
	}{{"controller", 0}, {"broker", 3}} {
		scrapeWith(m, "names=confluent&role="+job.role)
		if replicas.calls != job.calls {
			t.Errorf("role=%s read %d replicas, want %d", job.role, replicas.calls, job.calls)
		}
	}
}

func TestStartingNodeDoesNotLookOverloaded(t *testing.T) {
	expect(t, scrapeWith(busy(t), "names=strimzi").Body.String(), "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent 1\n")
}

func TestRolesDivideTheMBeans(t *testing.T) {
	m := busy(t)
	expect(t, scrapeWith(m, "names=confluent&role=broker").Body.String(), "kafka_server_replicamanager_leadercount ", offlinePartitionsMBean+" 1",
		"jvm_memory_used_bytes", "no kafka_controller_kafkacontroller_activecontrollercount", "no kafka_server_raft")
	expect(t, scrapeWith(m, "names=confluent&role=controller").Body.String(), "kafka_controller_kafkacontroller_activecontrollercount 1",
		"kafka_server_raft_metrics_current_leader", "jvm_memory_used_bytes", "no kafka_server_replicamanager", "no "+offlinePartitionsMBean)
	for _, query := range []string{"names=confluent&role=other", "role=broker"} {
		if code := scrapeWith(m, query).Code; code != 400 {
			t.Errorf("%s: status %d", query, code)
		}
	}
}
