package telemetry

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/partition"
)

func registerSlowDisks(r prometheus.Registerer, read func() []partition.SlowDisk) {
	opts := prometheus.GaugeOpts{Name: "streambus_slow_directories", Help: "Data directories on this node that sync far more slowly than other brokers'."}
	r.MustRegister(prometheus.NewGaugeFunc(opts, func() float64 {
		return float64(len(slices.DeleteFunc(read(), func(d partition.SlowDisk) bool { return !d.Outlier })))
	}))
}
