package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/internal/health"
)

// WatchHealth exports the findings of the report that each scrape gets. Nothing is exported while the report is nil.
func (m *Metrics) WatchHealth(report func() *health.Report) {
	m.registry.MustRegister(healthFindings{report})
}

type healthFindings struct{ report func() *health.Report }

var healthDesc = desc("streambus_cluster_health_findings", "Objects that fail a health check.", "check", "severity")

// Describe implements prometheus.Collector.
func (healthFindings) Describe(ch chan<- *prometheus.Desc) { ch <- healthDesc }

// Collect implements prometheus.Collector.
func (h healthFindings) Collect(ch chan<- prometheus.Metric) {
	report := h.report()
	if report == nil {
		return
	}
	counts := map[string]int{}
	for _, f := range report.Findings {
		counts[f.Check] = f.Count
	}
	for _, c := range health.ClusterChecks {
		ch <- prometheus.MustNewConstMetric(healthDesc, prometheus.GaugeValue, float64(counts[c.Name]), c.Name, string(c.Severity))
	}
}
