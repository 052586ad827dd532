package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/internal/system/env"
)

// writeAges exports how long each directory's oldest write has been waiting for the disk.
type writeAges struct{ read func() []env.WriteAge }

var writeAgeDesc = prometheus.NewDesc("streambus_directory_pending_write_seconds",
	"Age of the oldest unfinished write or sync in a data directory or the metadata log.", []string{"directory"}, nil)

func (writeAges) Describe(out chan<- *prometheus.Desc) { out <- writeAgeDesc }

func (w writeAges) Collect(out chan<- prometheus.Metric) {
	for _, a := range w.read() {
		out <- prometheus.MustNewConstMetric(writeAgeDesc, prometheus.GaugeValue, a.Age.Seconds(), a.Dir)
	}
}
