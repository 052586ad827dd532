package telemetry

import (
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

// dashboardNames are all metrics that five dashboards read, with the reason why a panel stays empty: strimzi-kafka and strimzi-kraft of
// strimzi/strimzi-kafka-operator; kafka-cluster-kraft, kafka-topics-kraft and kraft of confluentinc/jmx-monitoring-stacks.
var dashboardNames = map[string]map[string]string{
	"strimzi": {
		"jvm_gc_collection_seconds_count":                                    "",
		"jvm_gc_collection_seconds_sum":                                      "",
		"jvm_memory_used_bytes":                                              "",
		"jvm_threads_current":                                                "",
		"kafka_cluster_partition_atminisr":                                   "",
		"kafka_cluster_partition_replicascount":                              "",
		"kafka_cluster_partition_underminisr":                                "",
		"kafka_controller_kafkacontroller_activecontrollercount":             "",
		"kafka_controller_kafkacontroller_offlinepartitionscount":            "",
		"kafka_log_log_size":                                                 "",
		"kafka_network_socketserver_networkprocessoravgidle_percent":         "",
		"kafka_server_brokertopicmetrics_bytesin_total":                      "",
		"kafka_server_brokertopicmetrics_bytesout_total":                     "",
		"kafka_server_brokertopicmetrics_failedfetchrequests_total":          "",
		"kafka_server_brokertopicmetrics_failedproducerequests_total":        "",
		"kafka_server_brokertopicmetrics_messagesin_total":                   "",
		"kafka_server_brokertopicmetrics_totalfetchrequests_total":           "",
		"kafka_server_brokertopicmetrics_totalproducerequests_total":         "",
		"kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent": "",
		"kafka_server_kafkaserver_linux_disk_read_bytes":                     "",
		"kafka_server_kafkaserver_linux_disk_write_bytes":                    "",
		"kafka_server_raftmetrics_append_records_rate":                       "",
		"kafka_server_raftmetrics_commit_latency_avg":                        "",
		"kafka_server_raftmetrics_current_epoch":                             "",
		"kafka_server_raftmetrics_current_leader":                            "",
		"kafka_server_raftmetrics_current_state":                             "",
		"kafka_server_raftmetrics_current_vote":                              "",
		"kafka_server_raftmetrics_fetch_records_rate":                        "",
		"kafka_server_raftmetrics_high_watermark":                            "",
		"kafka_server_raftmetrics_log_end_offset":                            "",
		"kafka_server_replicamanager_leadercount":                            "",
		"kafka_server_replicamanager_partitioncount":                         "",
		"kafka_server_replicamanager_underreplicatedpartitions":              "",
		"kafka_server_socket_server_metrics_connection_count":                "",
		"process_open_fds":                                                   "",
		"container_cpu_usage_seconds_total":                                  "Kubernetes tells it",
		"container_memory_usage_bytes":                                       "Kubernetes tells it",
		"kafka_controller_controllerstats_uncleanleaderelections_total":      "",
		"kafka_server_raftchannelmetrics_incoming_byte_total":                "the connections of the metadata quorum are not counted",
		"kafka_server_raftchannelmetrics_outgoing_byte_total":                "the connections of the metadata quorum are not counted",
		"kafka_server_raftchannelmetrics_request_total":                      "the connections of the metadata quorum are not counted",
		"kafka_server_raftchannelmetrics_response_total":                     "the connections of the metadata quorum are not counted",
		"kubelet_volume_stats_available_bytes":                               "Kubernetes tells it",
	},
	"confluent": {
		"jvm_gc_collection_seconds_sum":                                                   "",
		"jvm_memory_bytes_max":                                                            "",
		"jvm_memory_used_bytes":                                                           "",
		"kafka_cluster_partition_underminisr":                                             "",
		"kafka_controller_kafkacontroller_activebrokercount":                              "",
		"kafka_controller_kafkacontroller_activecontrollercount":                          "",
		"kafka_controller_kafkacontroller_fencedbrokercount":                              "",
		"kafka_controller_kafkacontroller_globalpartitioncount":                           "",
		"kafka_controller_kafkacontroller_globaltopiccount":                               "",
		"kafka_controller_kafkacontroller_metadataerrorcount":                             "",
		"kafka_controller_kafkacontroller_offlinepartitionscount":                         "",
		"kafka_controller_kafkacontroller_preferredreplicaimbalancecount":                 "",
		"kafka_coordinator_group_groupmetadatamanager_numgroups":                          "",
		"kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance":       "",
		"kafka_coordinator_group_groupmetadatamanager_numgroupsdead":                      "",
		"kafka_coordinator_group_groupmetadatamanager_numgroupsempty":                     "",
		"kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance":        "",
		"kafka_coordinator_group_groupmetadatamanager_numgroupsstable":                    "",
		"kafka_log_log_logendoffset":                                                      "",
		"kafka_log_log_logstartoffset":                                                    "",
		"kafka_log_log_size":                                                              "",
		"kafka_network_acceptor_acceptorblockedpercent":                                   "",
		"kafka_network_requestchannel_requestqueuesize":                                   "",
		"kafka_network_requestchannel_responsequeuesize":                                  "",
		"kafka_network_requestmetrics_errorspersec":                                       "",
		"kafka_network_requestmetrics_localtimems":                                        "",
		"kafka_network_requestmetrics_remotetimems":                                       "",
		"kafka_network_requestmetrics_requestqueuetimems":                                 "",
		"kafka_network_requestmetrics_requestspersec":                                     "",
		"kafka_network_requestmetrics_responsequeuetimems":                                "",
		"kafka_network_requestmetrics_responsesendtimems":                                 "",
		"kafka_network_requestmetrics_totaltimems":                                        "",
		"kafka_network_socketserver_networkprocessoravgidlepercent":                       "",
		"kafka_server_brokertopicmetrics_bytesinpersec":                                   "",
		"kafka_server_brokertopicmetrics_bytesoutpersec":                                  "",
		"kafka_server_brokertopicmetrics_messagesinpersec":                                "",
		"kafka_server_brokertopicmetrics_totalfetchrequestspersec":                        "",
		"kafka_server_brokertopicmetrics_totalproducerequestspersec":                      "",
		"kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec":           "",
		"kafka_server_fetchsessioncache_numincrementalfetchsessions":                      "",
		"kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate": "",
		"kafka_server_kafkaserver_brokerstate":                                            "",
		"kafka_server_kafkaserver_linux_disk_read_bytes":                                  "",
		"kafka_server_kafkaserver_linux_disk_write_bytes":                                 "",
		"kafka_server_raft_metrics_append_records_rate":                                   "",
		"kafka_server_raft_metrics_commit_latency_avg":                                    "",
		"kafka_server_raft_metrics_current_epoch":                                         "",
		"kafka_server_raft_metrics_current_leader":                                        "",
		"kafka_server_raft_metrics_fetch_records_rate":                                    "",
		"kafka_server_raft_metrics_high_watermark":                                        "",
		"kafka_server_replicamanager_isrexpandspersec":                                    "",
		"kafka_server_replicamanager_isrshrinkspersec":                                    "",
		"kafka_server_replicamanager_leadercount":                                         "",
		"kafka_server_replicamanager_partitioncount":                                      "",
		"kafka_server_replicamanager_straypartitionscount":                                "",
		"kafka_server_replicamanager_underreplicatedpartitions":                           "",
		"kafka_server_socketservermetrics_connection_close_rate":                          "",
		"kafka_server_socketservermetrics_connection_count":                               "",
		"kafka_server_socketservermetrics_connection_creation_rate":                       "",
		"process_cpu_seconds_total":                                                       "",
		"kafka_controller_controllereventmanager_eventqueueprocessingtimems":              "the controller has no queue of events",
		"kafka_controller_controllereventmanager_eventqueuetimems":                        "the controller has no queue of events",
		"kafka_controller_controllerstats_uncleanleaderelectionspersec":                   "",
		"kafka_controller_kafkacontroller_lastappliedrecordlagms":                         "events of the metadata have no time",
		"kafka_log_log_tiersize":                                                          "only Confluent Server has it",
		"kafka_server_brokertopicmetrics_fetchmessageconversionspersec":                   "conversions for old clients are not counted",
		"kafka_server_brokertopicmetrics_producemessageconversionspersec":                 "conversions for old clients are not counted",
		"kafka_server_raft_metrics_election_latency_max":                                  "the time of elections is not measured",
		"kafka_server_replicafetchermanager_maxlag":                                       "a follower does not measure its lag",
		"kafka_server_replicafetchermanager_minfetchrate":                                 "a follower does not measure its lag",
		"kafka_server_replicamanager_straypartitionsmisclassifiedcount":                   "only Confluent Server has it",
		"kafka_server_replicamanager_straypartitionstotalsize":                            "the size of logs in quarantine is not known",
		"kafka_server_socketservermetrics_connections":                                    "connections are not counted by the software of clients",
		"kafka_tier_tasks_archive_tierarchiver_bytespersec":                               "only Confluent Server has it",
		"kafka_tier_tasks_archive_tierarchiver_retriespersec":                             "only Confluent Server has it",
		"kafka_tier_tasks_archive_tierarchiver_totallag":                                  "only Confluent Server has it",
		"kafka_tier_tasks_tiertasks_numpartitionsinerror":                                 "only Confluent Server has it",
	},
}

func TestDashboardsMadeForKafkaFindTheirMetrics(t *testing.T) {
	m, calls := busy(t), 0
	m.recorder.sizes.partitions = func() []storedLog { return fakeLogs(1, &calls) }
	m.Record()
	served := map[string]bool{}
	for project, names := range dashboardNames {
		rec := httptest.NewRecorder()
		m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?names="+project, nil))
		page := "\n" + rec.Body.String()
		for name, missing := range names {
			has := regexp.MustCompile(`\n` + name + `(\{[^\n]*\})? [-+.\de]+\n`).MatchString(page)
			if has != (missing == "") {
				t.Errorf("%s: %s is served: %v; the list says %q", project, name, has, missing)
			}
			served[name] = has
		}
	}
	count := 0
	for _, has := range served {
		if has {
			count++
		}
	}
	if count < 80 {
		t.Errorf("only %d of %d metrics have values", count, len(served))
	}
}

func TestMBeanNamesFollowStrimziAndConfluentRules(t *testing.T) {
	m := busy(t)
	event := broker.RequestEvent{Key: 1, FromFollower: true, Local: time.Millisecond, Handling: 4 * time.Millisecond, Total: 5 * time.Millisecond}
	m.BrokerEvents().Request(event)
	for project, lines := range map[string][]string{
		"strimzi": {
			`kafka_server_brokertopicmetrics_messagesin_total{topic="orders"} 1`, `kafka_server_brokertopicmetrics_messagesin_total 1`,
			`kafka_cluster_partition_underminisr{topic="orders",partition="0"} 0`, `kafka_cluster_partition_atminisr{topic="orders",partition="0"} 1`,
			`kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT",networkProcessor="0"} 1`,
			`kafka_server_raftmetrics_current_state{current_state="leader"} 1`, `process_open_fds `,
			`kafka_server_brokertopicmetrics_remotecopybytes_total{topic="orders"} 12`, `kafka_server_brokertopicmetrics_remotecopybytes_total 12`,
			`kafka_server_brokertopicmetrics_remotecopylagbytes{topic="orders"} 13`, `kafka_server_brokertopicmetrics_remotelogsizebytes 14`,
		},
		"confluent": {
			`kafka_server_brokertopicmetrics_messagesinpersec{topic="orders"} 1`,
			`kafka_server_socketservermetrics_connection_count{listener="PLAINTEXT",network_processor="0"} 1`,
			`kafka_network_requestmetrics_requestspersec{request="Produce"} 1`, `kafka_network_requestmetrics_requestspersec{request="FetchFollower"} 1`,
			`no kafka_network_requestmetrics_requestspersec{request="FetchConsumer"}`,
			`kafka_network_requestmetrics_localtimems{request="Fetch",quantile="0.99"} 1.024`,
			`kafka_network_requestmetrics_remotetimems{request="Fetch",quantile="0.99"} 3.072`,
			`kafka_network_requestmetrics_errorspersec{request="Produce",error="KAFKA_STORAGE_ERROR"} 1`,
			`kafka_coordinator_group_groupmetadatamanager_numgroups 5`,
		},
	} {
		rec := httptest.NewRecorder()
		m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?names="+project, nil))
		expect(t, rec.Body.String(), lines...)
	}
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?names=other", nil))
	if rec.Code != 400 {
		t.Errorf("names of nobody: %d", rec.Code)
	}
}

func TestMBeanScrapeCountsGroupsOnce(t *testing.T) {
	m, s, calls := New(discard), source(t), 0
	s.Groups = func() map[string]int { calls++; return map[string]int{"Stable": 3} }
	m.Watch(s)
	for scrape, project := range []string{"confluent", "confluent", "strimzi"} {
		m.Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/metrics?names="+project, nil))
		if want := min(scrape+1, 2); calls != want {
			t.Errorf("scrape %d, %s: the groups were counted %d times, not %d", scrape, project, calls, want)
		}
	}
}

// A topic without series of its own counts in the sums, and the sum of the others never falls.
func TestMBeansOfManyTopicsAreSummedUp(t *testing.T) {
	m, s := New(discard), source(t)
	s.MostSeries = fixedSeries + 10
	s.Replicas = twoTopics{}
	m.Watch(s)
	rec := httptest.NewRecorder()
	m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?names=strimzi", nil))
	expect(t, rec.Body.String(), `kafka_server_brokertopicmetrics_bytesin_total{topic="large"} 100`,
		`kafka_server_brokertopicmetrics_bytesin_total{topic="(other)"} 5`, `kafka_server_brokertopicmetrics_bytesin_total 105`)
}

// movingTopics are those that a node has at some time.
type movingTopics struct {
	fakeReplicas
	now *[]partition.TopicTraffic
}

func (m movingTopics) TopicTraffic() []partition.TopicTraffic { return *m.now }

func TestMBeanTotalsAreMonotonic(t *testing.T) {
	m, s := New(discard), source(t)
	s.MostSeries = fixedSeries + 30
	var now []partition.TopicTraffic
	s.Replicas = movingTopics{now: &now}
	m.Watch(s)
	counted := func(name string, n uint64) partition.TopicTraffic {
		stored := &partition.StoreTraffic{Traffic: &remotelog.Traffic{}, Stock: remotelog.Stock{Bytes: n}}
		stored.CopiedBytes.Store(n)
		return partition.TopicTraffic{Topic: name, BytesIn: n, ReplicationBytesIn: n, FetchRequests: n, Store: stored}
	}
	for i, step := range []struct {
		now           []partition.TopicTraffic
		total, stored string
	}{
		{[]partition.TopicTraffic{counted("orders", 10), counted("b", 5)}, "15", "15"},
		{[]partition.TopicTraffic{counted("b", 6)}, "16", "6"}, // orders has moved to other nodes
		{[]partition.TopicTraffic{counted("orders", 11), counted("b", 6)}, "17", "17"},
		{[]partition.TopicTraffic{counted("orders", 11)}, "17", "11"}, // b was deleted
		{[]partition.TopicTraffic{counted("orders", 11), counted("b", 2)}, "19", "13"},
		{[]partition.TopicTraffic{counted("orders", 11), {Topic: "b", BytesIn: 2, ReplicationBytesIn: 2, FetchRequests: 2}}, "19", "11"}, // not tiered any more
		{[]partition.TopicTraffic{counted("orders", 11), counted("b", 2)}, "19", "13"},
	} {
		now = step.now
		rec := httptest.NewRecorder()
		m.Handler().ServeHTTP(rec, httptest.NewRequest("GET", "/metrics?names=strimzi", nil))
		t.Logf("scrape %d", i)
		expect(t, rec.Body.String(), "kafka_server_brokertopicmetrics_bytesin_total "+step.total+"\n", "kafka_server_brokertopicmetrics_replicationbytesin_total "+step.total+"\n",
			"kafka_server_brokertopicmetrics_totalfetchrequests_total "+step.total+"\n", "kafka_server_brokertopicmetrics_remotecopybytes_total "+step.total+"\n",
			"kafka_server_brokertopicmetrics_remotelogsizebytes "+step.stored+"\n")
	}
}

type twoTopics struct{ fakeReplicas }

func (twoTopics) TopicTraffic() []partition.TopicTraffic {
	return []partition.TopicTraffic{{Topic: "large", BytesIn: 100}, {Topic: "small", BytesIn: 5}}
}
