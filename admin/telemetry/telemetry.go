// Package telemetry turns events from lower layers into Prometheus metrics and log lines. Event handlers only record and return. Package node
// creates one Metrics, and passes its event handlers to the other packages and Handler to the admin listener.
//
// This file has the registry. broker.go, log.go, tiers.go, metadata.go and shard.go handle each layer's events. cluster.go, replicas.go,
// topics.go, sizes.go, exporter.go and groups.go collect at scrape time; clients.go and otlp.go receive client metrics. page.go serves a
// scrape, series.go writes high-cardinality metrics, selection.go selects topics, and mbeans.go adds Kafka's metric names. requests.go logs
// slow requests, spans.go traces them, and record.go feeds the history. reporter.go chooses the node that reports the whole cluster.
// docs/metrics.md lists every metric.
//
// Subpackages:
//   - catalog defines the metrics, from which the reference, the dashboard and the alerts are generated.
//   - history keeps one day of metrics in memory, and recent the latest log lines.
//   - lag samples the consumer lag and the diagnosis of the groups that this node coordinates.
//   - tracing exports request spans to a collector.
package telemetry

import (
	"context"
	stdlog "log"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/admin/telemetry/tracing"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// Metrics has all metrics of a process.
type Metrics struct {
	registry                       *prometheus.Registry
	log                            *slog.Logger
	broker                         brokerMetrics
	engine                         engineMetrics
	store                          storeMetrics
	backup                         backupMetrics
	iceberg                        icebergSeries
	quorum                         quorumMetrics
	groupShards, transactionShards shardMetrics
	shareShards                    shardMetrics
	deadLetters                    *prometheus.CounterVec
	clients                        *clientMetrics
	latencies                      latencies
	retries                        *retries
	slow                           slowRequests
	tracer                         *tracing.Exporter // nil if nothing is traced
	forwarder                      *tracing.Exporter // nil if client metrics are not forwarded
	committed                      commitCounts
	rates                          atomic.Pointer[rates] // as of the last Record
	lastCounters                   rateCounters          // the same
	history                        *history.Store

	// Set by Watch.
	source      Source
	cluster     *clusterState
	otherTopics *topicTraffic  // for MBean scrapes
	totalMu     sync.Mutex     // held while reading and summing topic counters: stale values would look like a counter reset
	total       monotonicTotal // of all topics, for MBean scrapes
	series      []series
	traffic     func() []partition.TopicTraffic
	recorder    *recorder // nil on a node that is no broker
}

// New makes a Metrics that already serves those of the process: CPU, memory, open files, goroutines.
func New(logger *slog.Logger) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), log: logger, history: history.New(), traffic: func() []partition.TopicTraffic { return nil }}
	m.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	m.broker = newBrokerMetrics(m.registry)
	m.clients = newClientMetrics(m.registry)
	m.engine = newEngineMetrics(m.registry)
	m.store = newStoreMetrics(m.registry)
	m.backup = newBackupMetrics(m.registry)
	m.quorum = newQuorumMetrics(m.registry)
	m.groupShards = newShardMetrics(m.registry, "group", "__consumer_offsets")
	m.shareShards = newShardMetrics(m.registry, "share", "__share_group_state")
	m.deadLetters = counters(m.registry, "streambus_share_dead_letters_total", "Dead-letter records of share groups: written, or given up after all retries.", "result")
	m.transactionShards = newShardMetrics(m.registry, "transaction", "__transaction_state")
	m.retries = newRetries(m.registry, logger)
	m.slow.log = logger
	m.watchTracing()
	return m
}

// errors is the logger for errors of Prometheus' library.
func (m *Metrics) errors() *stdlog.Logger { return slog.NewLogLogger(m.log.Handler(), slog.LevelWarn) }

// Source has the functions that each scrape calls.
type Source struct {
	MemoryBudget int64 // in bytes

	NodeID     int32
	Engine     func() log.Stats
	Offline    func() int // number of offline data directories
	Controller func() (id, epoch int32, ok bool)
	Image      func() *controller.Image
	Replicas   Replicas // nil on a node that is no broker
	// Groups counts the groups by state. It returns nil while coordinators are being loaded.
	Groups func() map[string]int
	Lag    func() *lag.Sample
	// MostSeries limits the series (metrics.series.max): beyond it topics are summed up.
	MostSeries int
	// Broker returns the resource usage of the client-facing server.
	Broker func() broker.Stats
	// Certificates returns when the certificates of the listeners that have TLS expire. nil on a node that is no broker.
	Certificates func() map[string]time.Time
	// WriteAges returns the age of each directory's oldest unfinished write. It may be nil.
	WriteAges func() []env.WriteAge
	// SlowDisks returns the directories whose syncs are slow. It may be nil.
	SlowDisks func() []partition.SlowDisk
	// Iceberg returns the topics whose tables this broker commits to. It may be nil.
	Iceberg func() []icebergstatus.Topic
	// ShareBacklog counts the records that wait for a redelivery, and the share partitions that this pauses. It may be nil.
	ShareBacklog func() (records int64, paused int)
	// Ping returns nil if another broker responds. Brokers use it to choose which of them reports the cluster while there is no controller.
	// It is nil on a node that is no broker.
	Ping func(ctx context.Context, node int32) error
}

// Replicas has the methods of partition.Manager that are needed here.
type Replicas interface {
	Partitions() []*partition.Partition
	Summary() partition.Summary
	TopicTraffic() []partition.TopicTraffic
	Bounds(kafkaproto.TopicPartition) (partition.Bounds, bool)
}

// Watch adds the metrics that are read at each scrape. Call it once, when the node has started.
func (m *Metrics) Watch(s Source) {
	gauge := func(name, help string, read func() float64) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, read))
	}
	active := func() bool {
		id, _, ok := s.Controller()
		return ok && id == s.NodeID
	}
	partitions := func() (logs []storedLog) {
		if s.Replicas != nil {
			for _, p := range s.Replicas.Partitions() {
				logs = append(logs, p)
			}
		}
		return logs
	}
	gauge("streambus_partitions", "Partitions with a replica on this node.", func() float64 { return float64(len(partitions())) })
	gauge("streambus_offline_directories", "Offline data directories on this node.",
		func() float64 { return float64(s.Offline()) })
	gauge("streambus_active_controller", "1 on the active controller, 0 on all other nodes.", func() float64 { return bit(active()) })
	gauge("streambus_controller_epoch", "Epoch of the active controller that this node knows.",
		func() float64 { _, epoch, _ := s.Controller(); return float64(epoch) })
	gauge("streambus_memory_budget_bytes", "Memory budget of the node.", func() float64 { return float64(s.MemoryBudget) })
	if s.Broker != nil {
		gauge("streambus_request_memory_bytes", "Memory of requests that are being read or handled.", func() float64 { return float64(s.Broker().HeldBytes) })
		gauge("streambus_response_memory_bytes", "Estimated memory of unsent responses.", func() float64 { return float64(s.Broker().ResponseBytes) })
	}
	if s.WriteAges != nil {
		m.registry.MustRegister(writeAges{read: s.WriteAges})
	}
	if s.ShareBacklog != nil {
		registerShareBacklog(m.registry, s.ShareBacklog)
	}
	if s.SlowDisks != nil {
		registerSlowDisks(m.registry, s.SlowDisks)
	}
	exists := func(topic string) bool {
		_, ok := s.Image().Topic(topic)
		return ok
	}
	m.source = s
	m.cluster = &clusterState{active: active, image: s.Image}
	m.otherTopics, m.total.exists = &topicTraffic{other: monotonicTotal{exists: exists}}, exists
	m.registry.MustRegister(engineStats{read: s.Engine}, groupStates{count: s.Groups}, m.cluster)
	exporter := &exporterSeries{node: s.NodeID, duty: m.source.duty, image: s.Image, bounds: noBounds}
	m.series = []series{exporter}
	if s.Iceberg != nil {
		m.iceberg.status = s.Iceberg
		m.series = append(m.series, &m.iceberg)
	}
	if s.Replicas != nil {
		m.registry.MustRegister(replicaSummary{read: s.Replicas.Summary}, certificates{expire: s.Certificates})
		m.traffic, exporter.bounds = s.Replicas.TopicTraffic, s.Replicas.Bounds
		sizes, lag := &logSizes{partitions: partitions, budget: sizesBudget}, &groupLag{sample: s.Lag, now: time.Now, maxGroups: s.MostSeries / seriesPerGroup}
		m.series = append(m.series, &topicTraffic{traffic: m.traffic, other: monotonicTotal{exists: exists}}, sizes, lag, m.clients)
		m.recorder = &recorder{store: m.history, sizes: sizes, bounds: exporter, lag: lag, traffic: m.traffic, last: time.Now()}
	}
}

// seriesPerGroup divides MostSeries to give the maximum number of groups. Each group has nine or more series.
const seriesPerGroup = 20

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func counter(r *prometheus.Registry, name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	r.MustRegister(c)
	return c
}

func counters(r *prometheus.Registry, name, help string, labels ...string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	r.MustRegister(c)
	return c
}

func histogram(r *prometheus.Registry, name, help string, buckets []float64) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
	r.MustRegister(h)
	return h
}
