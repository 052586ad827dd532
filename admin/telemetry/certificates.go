package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// certificates exports the time until each listener's certificate expires.
type certificates struct{ expire func() map[string]time.Time }

var certificateDesc = prometheus.NewDesc("streambus_certificate_days_left",
	"Days until the certificate of a listener expires. Negative: it has expired.", []string{"listener"}, nil)

// Describe implements prometheus.Collector.
func (certificates) Describe(ch chan<- *prometheus.Desc) { ch <- certificateDesc }

// Collect implements prometheus.Collector.
func (c certificates) Collect(ch chan<- prometheus.Metric) {
	for listener, end := range c.expire() {
		ch <- prometheus.MustNewConstMetric(certificateDesc, prometheus.GaugeValue, time.Until(end).Hours()/24, listener)
	}
}
