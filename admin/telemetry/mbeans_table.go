package telemetry

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/partition"
)

// Labels of several MBeans.
var (
	topicLabel       = []string{"topic"}
	partitionLabels  = []string{"topic", "partition"}
	percentileLabels = []string{"request", "quantile"}
	processorLabels  = []string{"listener", "networkProcessor"}
)

// both are the names of a gauge, which the two projects spell alike.
func both(name string) [2]string { return [2]string{name, name} }

// perSec are the names of a meter: Strimzi serves its count as a counter.
func perSec(name string) [2]string { return [2]string{name + "_total", name + "persec"} }

// raft are the names of an attribute of raft-metrics.
func raft(name string) [2]string {
	return [2]string{"kafka_server_raftmetrics_" + name, "kafka_server_raft_metrics_" + name}
}

// socketServer are the names of an attribute of socket-server-metrics.
func socketServer(name string) [2]string {
	return [2]string{"kafka_server_socket_server_metrics_" + name, "kafka_server_socketservermetrics_" + name}
}

// onlyConfluent is a name that Strimzi's rules leave out.
func onlyConfluent(name string) [2]string { return [2]string{confluent: name} }

const offlinePartitionsMBean = "kafka_controller_kafkacontroller_offlinepartitionscount"

// mbeans are all that are served.
var mbeans = []mbean{
	// BrokerTopicMetrics
	{perSec("kafka_server_brokertopicmetrics_messagesin"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.MessagesIn })},
	{perSec("kafka_server_brokertopicmetrics_bytesin"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.BytesIn })},
	{perSec("kafka_server_brokertopicmetrics_bytesout"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.BytesOut })},
	{perSec("kafka_server_brokertopicmetrics_bytesrejected"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.BytesRejected })},
	{perSec("kafka_server_brokertopicmetrics_totalproducerequests"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.ProduceRequests })},
	{perSec("kafka_server_brokertopicmetrics_failedproducerequests"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.FailedProduceRequests })},
	{perSec("kafka_server_brokertopicmetrics_totalfetchrequests"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.FetchRequests })},
	{perSec("kafka_server_brokertopicmetrics_failedfetchrequests"), "counter", topicLabel, ofTopics(func(t *partition.TopicTraffic) uint64 { return t.FailedFetchRequests })},
	{perSec("kafka_server_brokertopicmetrics_replicationbytesin"), "counter", nil, ofAllTopics(func(t *partition.TopicTraffic) uint64 { return t.ReplicationBytesIn })},
	{perSec("kafka_server_brokertopicmetrics_replicationbytesout"), "counter", nil, ofAllTopics(func(t *partition.TopicTraffic) uint64 { return t.ReplicationBytesOut })},

	// Tiered storage. Nothing waits to be deleted beyond remote.log.delete.delay.ms, so Kafka's RemoteDeleteLag is left out.
	{perSec("kafka_server_brokertopicmetrics_remotecopybytes"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.CopiedBytes.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotecopyrequests"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.Copies.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotecopyerrors"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.FailedCopies.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotefetchbytes"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.FetchedBytes.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotefetchrequests"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.Fetches.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotefetcherrors"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.FailedFetches.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotedeleterequests"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.Deletes.Load() })},
	{perSec("kafka_server_brokertopicmetrics_remotedeleteerrors"), "counter", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.FailedDeletes.Load() })},
	{both("kafka_server_brokertopicmetrics_remotecopylagbytes"), "gauge", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.WaitingBytes })},
	{both("kafka_server_brokertopicmetrics_remotecopylagsegments"), "gauge", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.WaitingSegments })},
	{both("kafka_server_brokertopicmetrics_remotelogsizebytes"), "gauge", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.Bytes })},
	{both("kafka_server_brokertopicmetrics_remotelogmetadatacount"), "gauge", topicLabel, ofStore(func(s *partition.StoreTraffic) uint64 { return s.Objects })},

	// Partition and Log
	{both("kafka_cluster_partition_underminisr"), "gauge", partitionLabels, ofLed(func(p *partitionState) int64 { return oneIf(len(p.of.ISR) < p.minISR()) })},
	{both("kafka_cluster_partition_atminisr"), "gauge", partitionLabels, ofLed(func(p *partitionState) int64 { return oneIf(len(p.of.ISR) == p.minISR()) })},
	{both("kafka_cluster_partition_replicascount"), "gauge", partitionLabels, ofLed(func(p *partitionState) int64 { return int64(len(p.of.Replicas)) })},
	{both("kafka_cluster_partition_insyncreplicascount"), "gauge", partitionLabels, ofLed(func(p *partitionState) int64 { return int64(len(p.of.ISR)) })},
	{both("kafka_log_log_size"), "gauge", partitionLabels, ofSizes},
	{both("kafka_log_log_logstartoffset"), "gauge", partitionLabels, ofReplicas(func(p *partitionState) int64 { return int64(p.Start) })},
	{both("kafka_log_log_logendoffset"), "gauge", partitionLabels, ofReplicas(func(p *partitionState) int64 { return int64(p.End) })},
	{both("kafka_log_logmanager_offlinelogdirectorycount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.source.Offline()) })},

	// ReplicaManager
	{both("kafka_server_replicamanager_leadercount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.Leaders) })},
	{both("kafka_server_replicamanager_partitioncount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.Partitions) })},
	{both("kafka_server_replicamanager_underreplicatedpartitions"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.UnderReplicated) })},
	{both("kafka_server_replicamanager_underminisrpartitioncount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.UnderMinISR) })},
	{both("kafka_server_replicamanager_atminisrpartitioncount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.AtMinISR) })},
	{both("kafka_server_replicamanager_offlinereplicacount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.OfflineReplicas) })},
	{both("kafka_server_replicamanager_reassigningpartitions"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.Reassigning) })},
	{perSec("kafka_server_replicamanager_isrshrinks"), "counter", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.ISRShrinks) })},
	{perSec("kafka_server_replicamanager_isrexpands"), "counter", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.ISRExpands) })},
	{perSec("kafka_server_replicamanager_failedisrupdates"), "counter", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.summary.FailedISRUpdates) })},
	// Stray partitions are logs that the metadata does not know: here they are in quarantine.
	{both("kafka_server_replicamanager_straypartitionscount"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(len(v.source.Engine().Quarantined)) })},

	// KafkaController
	{both("kafka_controller_kafkacontroller_activecontrollercount"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return bit(v.active) })},
	{both(offlinePartitionsMBean), "gauge", nil, ofOfflinePartitions},
	{both("kafka_controller_kafkacontroller_preferredreplicaimbalancecount"), "gauge", nil, ofCluster(func(c *clusterCounts) int { return c.withoutPreferred })},
	{both("kafka_controller_kafkacontroller_globaltopiccount"), "gauge", nil, ofCluster(func(c *clusterCounts) int { return c.topics })},
	{both("kafka_controller_kafkacontroller_globalpartitioncount"), "gauge", nil, ofCluster(func(c *clusterCounts) int { return c.partitions })},
	{both("kafka_controller_kafkacontroller_activebrokercount"), "gauge", nil, ofCluster(func(c *clusterCounts) int { return c.activeBrokers })},
	{both("kafka_controller_kafkacontroller_fencedbrokercount"), "gauge", nil, ofCluster(func(c *clusterCounts) int { return c.fencedBrokers })},
	{perSec("kafka_controller_controllerstats_uncleanleaderelections"), "counter", nil, ofNode(func(v *mbeanView) float64 { return float64(v.m.quorum.elections.unclean.Load()) })},
	// A node exits if it cannot apply a metadata event.
	{both("kafka_controller_kafkacontroller_metadataerrorcount"), "gauge", nil, ofNode(none)},

	// The metadata quorum
	{raft("current_epoch"), "gauge", nil, ofNode((*mbeanView).quorumEpoch)},
	{raft("current_leader"), "gauge", nil, ofNode((*mbeanView).quorumLeader)},
	{raft("current_vote"), "gauge", nil, ofNode((*mbeanView).quorumLeader)},
	{raft("current_state"), "gauge", []string{"current_state"}, ofState},
	{raft("high_watermark"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return float64(v.source.Image().LastIndex()) })},
	{raft("log_end_offset"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return float64(v.source.Image().LastIndex()) })},
	{raft("append_records_rate"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return v.rates.appended })},
	{raft("fetch_records_rate"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return v.rates.applied })},
	{raft("commit_latency_avg"), "gauge", nil, ofNode(func(v *mbeanView) float64 { return v.rates.commitMillis })},

	// RequestMetrics. Requests wait in no queue: the goroutine that reads them handles them.
	{perSec("kafka_network_requestmetrics_requests"), "counter", []string{"request"}, ofRequests},
	{perSec("kafka_network_requestmetrics_errors"), "counter", []string{"request", "error"}, ofErrors},
	{both("kafka_network_requestmetrics_totaltimems"), "gauge", percentileLabels, ofStage(totalTime)},
	{both("kafka_network_requestmetrics_localtimems"), "gauge", percentileLabels, ofStage(localTime)},
	{both("kafka_network_requestmetrics_remotetimems"), "gauge", percentileLabels, ofStage(remoteTime)},
	{both("kafka_network_requestmetrics_responsesendtimems"), "gauge", percentileLabels, ofStage(sendTime)},
	{both("kafka_network_requestmetrics_requestqueuetimems"), "gauge", percentileLabels, ofQueue},
	{both("kafka_network_requestmetrics_responsequeuetimems"), "gauge", percentileLabels, ofQueue},
	{both("kafka_network_requestchannel_requestqueuesize"), "gauge", nil, ofBroker(none)},
	{both("kafka_network_requestchannel_responsequeuesize"), "gauge", nil, ofBroker(none)},

	// Threads. There are no thread pools, so idle is the fraction of CPU capacity that this process does not use.
	{[2]string{"kafka_network_socketserver_networkprocessoravgidle_percent", "kafka_network_socketserver_networkprocessoravgidlepercent"}, "gauge", nil,
		ofBroker(func(v *mbeanView) float64 { return v.rates.idle })},
	{[2]string{"kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate"}, "gauge", nil,
		ofBroker(func(v *mbeanView) float64 { return v.rates.idle })},
	{onlyConfluent("kafka_network_acceptor_acceptorblockedpercent"), "gauge", nil, ofBroker(none)},

	// Connections
	{socketServer("connection_count"), "gauge", processorLabels, ofListeners(func(c *listenerCounts) float64 { return float64(c.opened.Load()) - float64(c.closed.Load()) })},
	{socketServer("connection_creation_rate"), "gauge", processorLabels, ofListeners(func(c *listenerCounts) float64 { return c.rate(0) })},
	{socketServer("connection_close_rate"), "gauge", processorLabels, ofListeners(func(c *listenerCounts) float64 { return c.rate(1) })},

	// Fetch sessions
	{both("kafka_server_fetchsessioncache_numincrementalfetchsessions"), "gauge", nil, ofBroker(func(v *mbeanView) float64 { return float64(v.source.Broker().FetchSessions) })},
	{perSec("kafka_server_fetchsessioncache_incrementalfetchsessionevictions"), "counter", nil,
		ofBroker(func(v *mbeanView) float64 { return float64(v.source.Broker().EvictedSessions) })},

	// GroupMetadataManager
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroups"), "gauge", nil, ofGroups("")},
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroupsstable"), "gauge", nil, ofGroups("Stable")},
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroupsempty"), "gauge", nil, ofGroups("Empty")},
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroupsdead"), "gauge", nil, ofGroups("Dead")},
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance"), "gauge", nil, ofGroups("PreparingRebalance")},
	{onlyConfluent("kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance"), "gauge", nil, ofGroups("CompletingRebalance")},

	// KafkaServer
	{both("kafka_server_kafkaserver_brokerstate"), "gauge", nil, ofBroker((*mbeanView).brokerState)},
	{both("kafka_server_kafkaserver_linux_disk_read_bytes"), "gauge", nil, ofProc("/proc/self/io", "read_bytes")},
	{both("kafka_server_kafkaserver_linux_disk_write_bytes"), "gauge", nil, ofProc("/proc/self/io", "write_bytes")},

	// The process. Go's heap, garbage collector and threads stand in for Java's.
	{both("jvm_memory_used_bytes"), "gauge", []string{"area"}, ofRuntime("/memory/classes/heap/objects:bytes", "heap")},
	{both("jvm_memory_bytes_max"), "gauge", []string{"area"}, func(_ *mbeanView, add func(float64, ...string)) {
		if limit, ok := memoryLimit(); ok {
			add(limit, "heap")
		}
	}},
	{both("jvm_gc_collection_seconds_count"), "counter", []string{"gc"}, ofRuntime("/gc/cycles/total:gc-cycles", "Go")},
	{both("jvm_gc_collection_seconds_sum"), "counter", []string{"gc"}, ofRuntime("/cpu/classes/gc/pause:cpu-seconds", "Go")},
	{both("jvm_threads_current"), "gauge", nil, ofProc("/proc/self/status", "Threads")},
}

// Keys of latencies that count fetches a second time, split into consumers and followers.
const (
	fetchConsumer = 126
	fetchFollower = 127
)

// requestName is the name of a request in Kafka's RequestMetrics.
func requestName(key int) string {
	switch key {
	case fetchConsumer:
		return "FetchConsumer"
	case fetchFollower:
		return "FetchFollower"
	}
	return kmsg.NameForKey(int16(key))
}
