package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/coordinator"
)

type shardMetrics struct {
	loads    prometheus.Histogram
	failures prometheus.Counter
	records  prometheus.Counter
	steps    prometheus.Counter
	batches  prometheus.Counter
}

// newShardMetrics makes the metrics of one kind of coordinators: "group", "share" or "transaction".
func newShardMetrics(r *prometheus.Registry, kind, topic string) shardMetrics {
	name := "streambus_" + kind + "_coordinator_"
	return shardMetrics{
		loads:    histogram(r, name+"load_seconds", "Time to load a partition of "+topic+".", seconds),
		failures: counter(r, name+"failures_total", "Partitions of "+topic+" whose coordinator failed and was reloaded."),
		records:  counter(r, name+"records_total", "Records written to "+topic+"."),
		steps:    counter(r, name+"writes_total", "Coordinator operations (requests and timers) that wrote records."),
		batches:  counter(r, name+"batches_total", "Batched appends to "+topic+"."),
	}
}

// GroupEvents returns the handlers of the group coordinators' events.
func (m *Metrics) GroupEvents() coordinator.Events { return m.groupShards.events(m) }

// ShareEvents returns the handlers of the share coordinators' events.
func (m *Metrics) ShareEvents() coordinator.Events { return m.shareShards.events(m) }

// DeadLetters counts dead-letter records that were written, or abandoned after all retries.
func (m *Metrics) DeadLetters(records int, err error) {
	result := "written"
	if err != nil {
		result = "given up"
	}
	m.deadLetters.WithLabelValues(result).Add(float64(records))
}

// TransactionEvents returns the handlers of the transaction coordinators' events.
func (m *Metrics) TransactionEvents() coordinator.Events { return m.transactionShards.events(m) }

func (s *shardMetrics) events(m *Metrics) coordinator.Events {
	return coordinator.Events{
		Retrying: m.Retrying,
		Loaded:   func(_ int32, _ int, took time.Duration) { s.loads.Observe(took.Seconds()) },
		Failed:   func(int32, error) { s.failures.Inc() },
		Appended: func(_ int32, records, steps int) {
			s.batches.Inc()
			s.records.Add(float64(records))
			s.steps.Add(float64(steps))
		},
	}
}

// groupStates counts groups by state at each scrape.
type groupStates struct{ count func() map[string]int }

var (
	groupsDesc = prometheus.NewDesc("streambus_groups", "Groups that this broker coordinates, by state.", []string{"state"}, nil)
	// groupStateNames are always served, also if no group is in that state.
	groupStateNames = []string{"Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Stable", "Dead"}
)

// Describe implements prometheus.Collector.
func (groupStates) Describe(ch chan<- *prometheus.Desc) { ch <- groupsDesc }

// Collect implements prometheus.Collector. It collects nothing while coordinators are being loaded.
func (g groupStates) Collect(ch chan<- prometheus.Metric) {
	counts := g.count()
	if counts == nil {
		return
	}
	for _, state := range groupStateNames {
		ch <- prometheus.MustNewConstMetric(groupsDesc, prometheus.GaugeValue, float64(counts[state]), state)
	}
}
