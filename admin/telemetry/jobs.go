package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/internal/health/jobs"
)

// WatchJobs exports the state of the node's background jobs.
func (m *Metrics) WatchJobs(statuses func() []jobs.Status) {
	m.registry.MustRegister(jobMetrics{statuses})
}

type jobMetrics struct{ statuses func() []jobs.Status }

// The label is not "job", which Prometheus sets.
var (
	jobBacklogDesc = desc("streambus_job_backlog", "Work that waits for a background job.", "name")
	jobWaitingDesc = desc("streambus_job_waiting_seconds", "Longest time for which an instance of a job has had work and made no progress.", "name")
	jobStalledDesc = desc("streambus_job_stalled", "Instances of a job that have had work and made no progress for too long.", "name")
	jobAgeDesc     = desc("streambus_job_backlog_age_seconds", "Time for which the oldest due work of a job has waited.", "name")
	jobBehindDesc  = desc("streambus_job_behind", "Instances of a job that fall ever further behind.", "name")
)

// Describe implements prometheus.Collector.
func (jobMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- jobBacklogDesc
	ch <- jobWaitingDesc
	ch <- jobStalledDesc
	ch <- jobAgeDesc
	ch <- jobBehindDesc
}

// Collect implements prometheus.Collector.
func (j jobMetrics) Collect(ch chan<- prometheus.Metric) {
	for _, s := range j.statuses() {
		ch <- prometheus.MustNewConstMetric(jobBacklogDesc, prometheus.GaugeValue, float64(s.Backlog), string(s.Job))
		ch <- prometheus.MustNewConstMetric(jobWaitingDesc, prometheus.GaugeValue, s.Waiting.Seconds(), string(s.Job))
		ch <- prometheus.MustNewConstMetric(jobStalledDesc, prometheus.GaugeValue, float64(len(s.Stalled)), string(s.Job))
		ch <- prometheus.MustNewConstMetric(jobAgeDesc, prometheus.GaugeValue, s.Age.Seconds(), string(s.Job))
		ch <- prometheus.MustNewConstMetric(jobBehindDesc, prometheus.GaugeValue, float64(len(s.Behind)), string(s.Job))
	}
}
