package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/partition"
)

// replicaSummary collects the metrics of Kafka's ReplicaManager. Each partition is counted by its leader only, so a sum over all
// nodes is right.
type replicaSummary struct{ read func() partition.Summary }

var replicaRows = []struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(*partition.Summary) uint64
}{
	{desc("streambus_leader_partitions", "Partitions that this node leads."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.Leaders) }},
	{desc("streambus_under_replicated_partitions", "Under-replicated partitions led by this node."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.UnderReplicated) }},
	{desc("streambus_under_min_isr_partitions", "Partitions led by this node with an ISR smaller than min.insync.replicas."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.UnderMinISR) }},
	{desc("streambus_at_min_isr_partitions", "Partitions led by this node with an ISR of exactly min.insync.replicas."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.AtMinISR) }},
	{desc("streambus_reassigning_partitions", "Partitions led by this node that are being reassigned."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.Reassigning) }},
	{desc("streambus_offline_replicas", "Offline replicas on this node: the log directory failed or the log could not be opened."), prometheus.GaugeValue,
		func(s *partition.Summary) uint64 { return uint64(s.OfflineReplicas) }},
	{desc("streambus_isr_shrinks_total", "ISR shrinks requested by this node for lagging followers."), prometheus.CounterValue,
		func(s *partition.Summary) uint64 { return s.ISRShrinks }},
	{desc("streambus_isr_expands_total", "ISR expansions requested by this node."), prometheus.CounterValue,
		func(s *partition.Summary) uint64 { return s.ISRExpands }},
	{desc("streambus_isr_failed_updates_total", "ISR updates that were rejected by the controller or got no response."), prometheus.CounterValue,
		func(s *partition.Summary) uint64 { return s.FailedISRUpdates }},
	{desc("streambus_sampled_validation_failures_total", "Invalid batches produced to topics with sampled validation."), prometheus.CounterValue,
		func(s *partition.Summary) uint64 { return s.SamplingFailures }},
}

// Describe implements prometheus.Collector.
func (replicaSummary) Describe(ch chan<- *prometheus.Desc) {
	for _, r := range replicaRows {
		ch <- r.desc
	}
}

// Collect implements prometheus.Collector.
func (c replicaSummary) Collect(ch chan<- prometheus.Metric) {
	s := c.read()
	for _, r := range replicaRows {
		ch <- prometheus.MustNewConstMetric(r.desc, r.kind, float64(r.of(&s)))
	}
}
