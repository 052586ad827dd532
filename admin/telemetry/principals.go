package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// PrincipalUsage calls report with the totals of each principal. It must limit their number.
type PrincipalUsage func(report func(principal string, bytesIn, bytesOut int64, throttled time.Duration))

// WatchPrincipals exports the traffic and throttle time of each principal.
func (m *Metrics) WatchPrincipals(usage PrincipalUsage) {
	m.registry.MustRegister(principalCollector{usage})
}

type principalCollector struct{ usage PrincipalUsage }

var (
	principalBytesInDesc  = desc("streambus_principal_bytes_in_total", "Bytes of record batches that a principal has produced to this node.", "principal")
	principalBytesOutDesc = desc("streambus_principal_bytes_out_total", "Bytes of record batches that a principal has fetched from this node.", "principal")
	principalThrottleDesc = desc("streambus_principal_throttle_seconds_total", "Time for which quotas have paused a principal's connections.", "principal")
)

// Describe implements prometheus.Collector.
func (principalCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- principalBytesInDesc
	ch <- principalBytesOutDesc
	ch <- principalThrottleDesc
}

// Collect implements prometheus.Collector.
func (c principalCollector) Collect(ch chan<- prometheus.Metric) {
	c.usage(func(principal string, bytesIn, bytesOut int64, throttled time.Duration) {
		ch <- prometheus.MustNewConstMetric(principalBytesInDesc, prometheus.CounterValue, float64(bytesIn), principal)
		ch <- prometheus.MustNewConstMetric(principalBytesOutDesc, prometheus.CounterValue, float64(bytesOut), principal)
		ch <- prometheus.MustNewConstMetric(principalThrottleDesc, prometheus.CounterValue, throttled.Seconds(), principal)
	})
}
