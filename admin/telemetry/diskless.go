package telemetry

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
)

type disklessMetrics struct {
	requests, errors, bytes *prometheus.CounterVec
}

func newDisklessMetrics(r *prometheus.Registry) disklessMetrics {
	return disklessMetrics{
		requests: counters(r, "streambus_diskless_requests_total", "Object store requests for diskless topics.", "operation"),
		errors:   counters(r, "streambus_diskless_request_errors_total", "Object store requests for diskless topics that failed.", "operation"),
		bytes:    counters(r, "streambus_diskless_bytes_total", "Bytes of diskless topics sent to the store (put) and received from it (get).", "operation"),
	}
}

// DisklessRequest counts a request of package diskless. It is also counted with the store's other requests.
func (m *Metrics) DisklessRequest(r objstore.Request) {
	d := &m.store.diskless
	d.requests.WithLabelValues(r.Call).Inc()
	failures := d.errors.WithLabelValues(r.Call)
	switch {
	case r.Err == nil:
		d.bytes.WithLabelValues(r.Call).Add(float64(r.Bytes))
	case errors.Is(r.Err, context.Canceled): // a hedged attempt has won
		r.Err = nil
	default:
		failures.Inc()
	}
	m.StoreRequest(r)
}

// WatchDiskless exports the gauges of diskless topics.
func (m *Metrics) WatchDiskless(status func() diskless.Status) {
	gauge := func(name, help string, value func(diskless.Status) int64) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value(status())) }))
	}
	gauge("streambus_diskless_pending_bytes", "Bytes that wait for the upload of a WAL object.", func(s diskless.Status) int64 { return s.PendingBytes })
	gauge("streambus_diskless_cache_memory_bytes", "Cached WAL objects in memory.", func(s diskless.Status) int64 { return s.CacheMemoryBytes })
	gauge("streambus_diskless_cache_disk_bytes", "Cached WAL objects on disk.", func(s diskless.Status) int64 { return s.CacheDiskBytes })
}
