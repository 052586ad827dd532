package telemetry

import (
	"sync"
	"weak"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/controller"
)

// clusterState collects cluster-wide metrics from the metadata. Every node has the metadata, but only the active controller
// serves them, so that a sum over all nodes is right.
type clusterState struct {
	active func() bool // whether this node is the active controller
	image  func() *controller.Image

	mu     sync.Mutex
	seen   weak.Pointer[controller.Image] // the image that counts was made of; images never change
	counts clusterCounts
}

type clusterCounts struct {
	topics, partitions           int
	offline, withoutPreferred    int // partitions
	activeBrokers, fencedBrokers int
}

// clusterRows are the metrics without labels.
var clusterRows = []struct {
	desc *prometheus.Desc
	of   func(*clusterCounts) int
}{
	{desc("streambus_cluster_topics", "Topics in the cluster. Only the active controller reports streambus_cluster metrics."),
		func(c *clusterCounts) int { return c.topics }},
	{desc("streambus_cluster_partitions", "Partitions of the cluster."),
		func(c *clusterCounts) int { return c.partitions }},
	{desc("streambus_cluster_offline_partitions", "Partitions without a leader: they can be neither written nor read."),
		func(c *clusterCounts) int { return c.offline }},
	{desc("streambus_cluster_preferred_replica_imbalance", "Partitions not led by their preferred replica."),
		func(c *clusterCounts) int { return c.withoutPreferred }},
}

var brokersDesc = desc("streambus_cluster_brokers", "Registered brokers by state: active, or fenced after missed heartbeats or during shutdown.", "state")

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (*clusterState) Describe(ch chan<- *prometheus.Desc) {
	for _, r := range clusterRows {
		ch <- r.desc
	}
	ch <- brokersDesc
}

// Collect implements prometheus.Collector.
func (s *clusterState) Collect(ch chan<- prometheus.Metric) {
	if !s.active() {
		return
	}
	c := s.count()
	for _, r := range clusterRows {
		ch <- prometheus.MustNewConstMetric(r.desc, prometheus.GaugeValue, float64(r.of(&c)))
	}
	ch <- prometheus.MustNewConstMetric(brokersDesc, prometheus.GaugeValue, float64(c.activeBrokers), "active")
	ch <- prometheus.MustNewConstMetric(brokersDesc, prometheus.GaugeValue, float64(c.fencedBrokers), "fenced")
}

// count goes through the metadata if it has changed since the last scrape.
func (s *clusterState) count() clusterCounts {
	s.mu.Lock()
	defer s.mu.Unlock()
	image := s.image()
	if image == s.seen.Value() {
		return s.counts
	}
	c := clusterCounts{topics: image.NumTopics(), partitions: image.NumPartitions()}
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == controller.NoLeader {
				c.offline++
			}
			if p.Leader != p.Replicas[0] {
				c.withoutPreferred++
			}
		}
	}
	for b := range image.Brokers() {
		if b.Fenced {
			c.fencedBrokers++
		} else {
			c.activeBrokers++
		}
	}
	s.seen = weak.Make(image)
	s.counts = c
	return c
}
