package telemetry

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

type storeMetrics struct {
	diskless           disklessMetrics
	requests, bytes    *prometheus.CounterVec
	seconds            prometheus.Histogram
	uploaded, failures prometheus.Counter
	replaced           prometheus.Counter
}

func newStoreMetrics(r *prometheus.Registry) storeMetrics {
	return storeMetrics{
		diskless: newDisklessMetrics(r),
		requests: counters(r, "streambus_store_requests_total", "Requests to the object store, by call and result.", "call", "result"),
		bytes:    counters(r, "streambus_store_bytes_total", "Bytes of objects sent to the store (put) and received from it (get).", "call"),
		seconds:  histogram(r, "streambus_store_request_seconds", "Object store request latency.", seconds),
		uploaded: counter(r, "streambus_tier_uploaded_bytes_total", "Bytes uploaded to tiered storage."),
		failures: counter(r, "streambus_tier_troubles_total", "Tiered storage operations that failed and are retried."),
		replaced: counter(r, "streambus_tier_replaced_objects_total", "Missing or corrupt objects that were uploaded again."),
	}
}

var waitingBytes = family{
	name: "streambus_tier_waiting_bytes", kind: "gauge", help: "Bytes of closed segments waiting for upload.",
}

var unavailableTiered = family{
	name: "streambus_tier_unavailable_partitions", kind: "gauge", help: "Partitions led here whose manifest is missing, corrupt or behind what was uploaded, or in which a read found a missing or corrupt object.",
}

var failingTiered = family{
	name: "streambus_tier_failing_partitions", kind: "gauge", help: "Partitions led here with a failed object store request that is being retried.",
}

// appendTierGauges appends the gauges that sum over all tiered topics.
func appendTierGauges(dst []byte, traffic []partition.TopicTraffic) []byte {
	var sum remotelog.Stock
	for i := range traffic {
		if s := traffic[i].Store; s != nil {
			sum.WaitingBytes += s.WaitingBytes
			sum.Unavailable += s.Unavailable
			sum.Failing += s.Failing
		}
	}
	dst = waitingBytes.sample(waitingBytes.header(dst), int64(sum.WaitingBytes))
	dst = unavailableTiered.sample(unavailableTiered.header(dst), int64(sum.Unavailable))
	return failingTiered.sample(failingTiered.header(dst), int64(sum.Failing))
}

// StoreRequest observes the requests to the object store.
func (m *Metrics) StoreRequest(r objstore.Request) {
	result := "ok"
	switch {
	case errors.Is(r.Err, objstore.ErrConflict), errors.Is(r.Err, objstore.ErrNotFound):
		result = "refused" // a normal outcome: another writer was first, or the object does not exist yet
	case r.Err != nil:
		result = "failed"
	}
	m.store.requests.WithLabelValues(r.Call, result).Inc()
	m.store.bytes.WithLabelValues(r.Call).Add(float64(r.Bytes))
	m.store.seconds.Observe(r.Took.Seconds())
}

// TierEvents returns the handlers of tiered storage events.
func (m *Metrics) TierEvents() remotelog.Events {
	return remotelog.Events{
		Failed: func(id kafkaproto.TopicPartition, what string, err error) {
			m.store.failures.Inc()
			m.Retrying("tiered_storage", err, m.topicAttr(id), "log", id.String(), "what", what)
		},
		Stopped: func(id kafkaproto.TopicPartition, err error) {
			m.log.Error("tiered storage uploads stopped for partition", m.topicAttr(id), "log", id.String(), "error", err)
		},
		Replaced: func(id kafkaproto.TopicPartition, why error) {
			m.store.replaced.Inc()
			m.log.Warn("object uploaded again", m.topicAttr(id), "log", id.String(), "because", why)
		},
		Uploaded: func(_ kafkaproto.TopicPartition, bytes int64) { m.store.uploaded.Add(float64(bytes)) },
	}
}
