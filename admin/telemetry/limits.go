package telemetry

import "github.com/prometheus/client_golang/prometheus"

// WatchLimits exports the used fractions of the limits on clients, by name.
func (m *Metrics) WatchLimits(usage func() map[string]float64) {
	m.registry.MustRegister(clientLimits{usage})
}

type clientLimits struct {
	usage func() map[string]float64
}

var limitUsageDesc = desc("streambus_client_limit_usage_ratio", "Used fraction of a limit on clients.", "limit")

// Describe implements prometheus.Collector.
func (clientLimits) Describe(ch chan<- *prometheus.Desc) { ch <- limitUsageDesc }

// Collect implements prometheus.Collector.
func (c clientLimits) Collect(ch chan<- prometheus.Metric) {
	for name, usage := range c.usage() {
		ch <- prometheus.MustNewConstMetric(limitUsageDesc, prometheus.GaugeValue, usage, name)
	}
}
