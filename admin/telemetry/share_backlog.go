package telemetry

import "github.com/prometheus/client_golang/prometheus"

// registerShareBacklog adds the metrics of the records that wait for a redelivery.
func registerShareBacklog(r prometheus.Registerer, read func() (records int64, paused int)) {
	r.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streambus_share_backoff_records", Help: "Records of share groups with members that wait for a redelivery, in partitions led by this node.",
		}, func() float64 { records, _ := read(); return float64(records) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streambus_share_backoff_paused_partitions", Help: "Share partitions that have recently withheld new records because too many wait for a redelivery.",
		}, func() float64 { _, paused := read(); return float64(paused) }),
	)
}
