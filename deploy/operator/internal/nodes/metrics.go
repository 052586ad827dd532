package nodes

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	conditionMetric = prometheus.NewDesc("streambus_operator_condition",
		"1 for the current reason of each condition.", []string{"condition", "reason", "warning"}, nil)
	reconciledMetric = prometheus.NewDesc("streambus_operator_last_reconciliation_timestamp_seconds",
		"Time at which the conditions were last evaluated, or 0 if this pod has never been the leader.", nil, nil)
)

// outcome is the result of one reconciliation.
type outcome struct {
	tasks []task
	time  time.Time
}

// Describe implements prometheus.Collector.
func (*Controller) Describe(ch chan<- *prometheus.Desc) {
	ch <- conditionMetric
	ch <- reconciledMetric
}

// Collect implements prometheus.Collector.
func (c *Controller) Collect(ch chan<- prometheus.Metric) {
	last := c.last.Load()
	if last == nil {
		last = &outcome{time: time.Unix(0, 0)}
	}
	ch <- prometheus.MustNewConstMetric(reconciledMetric, prometheus.GaugeValue, float64(last.time.Unix()))
	for _, t := range last.tasks {
		ch <- prometheus.MustNewConstMetric(conditionMetric, prometheus.GaugeValue, 1, t.condition, string(t.Reason), strconv.FormatBool(t.Reason.Warning()))
	}
}
