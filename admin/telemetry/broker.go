package telemetry

import (
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/kafkaproto"
)

// seconds are the buckets of all latency histograms: 50 µs to 10 s.
var seconds = []float64{.00005, .0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

type brokerMetrics struct {
	adminRejected *prometheus.CounterVec
	connections   *prometheus.GaugeVec
	opened        *prometheus.CounterVec
	rejected      *prometheus.CounterVec
	failed        *prometheus.CounterVec
	handling      *prometheus.HistogramVec
	bytesIn       prometheus.Counter
	bytesOut      prometheus.Counter
	produced      prometheus.Counter
	fetched       prometheus.Counter
	errors        *prometheus.CounterVec
	transactions  *prometheus.CounterVec
	logins        *prometheus.CounterVec

	listeners   *sync.Map // name -> *listenerCounts
	errorCounts *sync.Map // apiError -> *atomic.Uint64

	byKey *sync.Map // int16 -> prometheus.Observer: a lookup by label costs more than the observation
}

func newBrokerMetrics(r *prometheus.Registry) brokerMetrics {
	m := brokerMetrics{
		byKey: new(sync.Map), listeners: new(sync.Map), errorCounts: new(sync.Map),
		connections: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "streambus_connections", Help: "Open client connections."}, []string{"listener"}),
		handling: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "streambus_request_seconds", Help: "Time from receiving a request until its response is ready, including long-poll waits.",
			Buckets: seconds}, []string{"api"}),
		opened:        counters(r, "streambus_connections_opened_total", "Client connections accepted.", "listener"),
		rejected:      counters(r, "streambus_connections_refused_total", "Connections rejected by a limit.", "listener", "limit"),
		failed:        counters(r, "streambus_connections_failed_total", "Connections closed for a protocol error, such as a malformed frame or an unknown request.", "listener"),
		bytesIn:       counter(r, "streambus_request_bytes_total", "Request bytes received."),
		bytesOut:      counter(r, "streambus_response_bytes_total", "Response bytes sent."),
		produced:      counter(r, "streambus_produced_bytes_total", "Bytes of record batches in Produce requests."),
		fetched:       counter(r, "streambus_fetched_bytes_total", "Bytes of record batches in Fetch responses."),
		errors:        counters(r, "streambus_partition_errors_total", "Partition errors in Produce and Fetch responses, by Kafka error name.", "api", "error"),
		adminRejected: counters(r, "streambus_admin_refused_total", "Requests rejected by the admin listener.", "reason"),
		logins:        counters(r, "streambus_logins_total", "SASL authentications by result: ok, failed or unavailable.", "listener", "mechanism", "result"),
		transactions:  counters(r, "streambus_transactions_total", "Transactions completed by clients, by protocol version (1, 2) and commit or abort.", "version", "result"),
	}
	r.MustRegister(m.connections, m.handling)
	return m
}

// AdminRefused counts a request that the admin listener rejected.
func (m *Metrics) AdminRefused(reason string) { m.broker.adminRejected.WithLabelValues(reason).Inc() }

// BrokerEvents returns the handlers of the broker's events.
func (m *Metrics) BrokerEvents() broker.Events {
	b := &m.broker
	return broker.Events{
		ConnectionOpened: func(listener string) {
			b.connections.WithLabelValues(listener).Inc()
			b.opened.WithLabelValues(listener).Inc()
			b.listener(listener).opened.Add(1)
		},
		ConnectionClosed: func(listener string) {
			b.connections.WithLabelValues(listener).Dec()
			b.listener(listener).closed.Add(1)
		},
		ConnectionRefused: func(listener, reason string) { b.rejected.WithLabelValues(listener, reason).Inc() },
		ConnectionFailed:  func(listener string, _ error) { b.failed.WithLabelValues(listener).Inc() },
		Login: func(listener, mechanism string, ok bool) {
			result := "failed"
			if ok {
				result = "ok"
			}
			b.logins.WithLabelValues(listener, mechanism, result).Inc()
		},
		LoginUnavailable: func(listener, mechanism string) { b.logins.WithLabelValues(listener, mechanism, "unavailable").Inc() },
		Request: func(e broker.RequestEvent) {
			b.observer(e.Key).Observe(e.Handling.Seconds())
			m.latencies.observe(&e)
			m.slow.observe(&e)
			if e.Trace != nil && m.tracer != nil {
				m.sendSpans(&e)
			}
			b.bytesIn.Add(float64(e.BytesIn))
			b.bytesOut.Add(float64(e.BytesOut))
		},
		PartitionError: func(key, code int16) {
			e := apiError{kmsg.NameForKey(key), kafkaproto.ErrorForCode(code).Name}
			b.errors.WithLabelValues(e.api, e.error).Inc()
			count, _ := b.errorCounts.LoadOrStore(e, new(atomic.Uint64))
			count.(*atomic.Uint64).Add(1)
		},
		Produced: func(n int) { b.produced.Add(float64(n)) },
		Fetched:  func(n int) { b.fetched.Add(float64(n)) },
		TransactionEnded: func(version int16, commit bool) {
			result := "abort"
			if commit {
				result = "commit"
			}
			b.transactions.WithLabelValues(strconv.Itoa(int(version)), result).Inc()
		},
		ClientMetrics: m.pushed, ClientMetricsRefused: m.clients.rejected,
	}
}

// apiError is the key for counting partition errors by API.
type apiError struct{ api, error string }

func (b *brokerMetrics) listener(name string) *listenerCounts {
	c, ok := b.listeners.Load(name)
	if !ok {
		c, _ = b.listeners.LoadOrStore(name, new(listenerCounts))
	}
	return c.(*listenerCounts)
}

func (b *brokerMetrics) observer(key int16) prometheus.Observer {
	if o, ok := b.byKey.Load(key); ok {
		return o.(prometheus.Observer)
	}
	o := b.handling.WithLabelValues(kmsg.NameForKey(key))
	b.byKey.Store(key, o)
	return o
}

// DescriptorsExhausted counts a connection that was closed to keep file descriptors free, and logs it at a limited rate.
func (m *Metrics) DescriptorsExhausted(listener string, err error) {
	m.broker.rejected.WithLabelValues(listener, "open_files").Inc()
	m.Retrying("accept_connection", err, "listener", listener)
}
