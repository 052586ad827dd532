package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/migration/link/wire"
)

// LinkFigures calls emit with this node's metrics for each cluster link.
type LinkFigures func(emit func(link string, lag wire.LinkLag, bytes int64, problems int))

// WatchLinks exports the cluster link metrics at each scrape.
func (m *Metrics) WatchLinks(collect LinkFigures) { m.registry.MustRegister(collect) }

func linkDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"link"}, nil)
}

var (
	linkRecordsDesc  = linkDesc("streambus_link_lag_records", "Lag behind the source of a link, in records, for mirror partitions led by this node.")
	linkSecondsDesc  = linkDesc("streambus_link_lag_seconds", "Time lag behind the source for mirror partitions led by this node.")
	linkFirstDesc    = linkDesc("streambus_link_first_copy", "1 if the time lag is that of a first copy, which makes progress.")
	linkStalledDesc  = linkDesc("streambus_link_stalled_partitions", "Stalled mirror partitions led by this node.")
	linkStoppedDesc  = linkDesc("streambus_link_stopped_partitions", "Stalled mirror partitions led by this node that need an operator.")
	linkProblemsDesc = linkDesc("streambus_link_problems", "Problems that prevent mirroring topics, configs, ACLs, quotas or offsets.")
	linkBytesDesc    = linkDesc("streambus_link_bytes_total", "Bytes of records that this node has fetched from the source, or copied back to it.")
)

// Describe implements prometheus.Collector.
func (LinkFigures) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{linkRecordsDesc, linkSecondsDesc, linkFirstDesc, linkStalledDesc, linkStoppedDesc, linkProblemsDesc, linkBytesDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (collect LinkFigures) Collect(ch chan<- prometheus.Metric) {
	collect(func(link string, lag wire.LinkLag, bytes int64, problems int) {
		ch <- prometheus.MustNewConstMetric(linkRecordsDesc, prometheus.GaugeValue, float64(lag.RecordsBehind), link)
		ch <- prometheus.MustNewConstMetric(linkSecondsDesc, prometheus.GaugeValue, lag.SecondsBehind, link)
		firstCopy := 0.0
		if lag.FirstCopy {
			firstCopy = 1
		}
		ch <- prometheus.MustNewConstMetric(linkFirstDesc, prometheus.GaugeValue, firstCopy, link)
		ch <- prometheus.MustNewConstMetric(linkStalledDesc, prometheus.GaugeValue, float64(lag.Stalled), link)
		ch <- prometheus.MustNewConstMetric(linkStoppedDesc, prometheus.GaugeValue, float64(lag.Stopped), link)
		ch <- prometheus.MustNewConstMetric(linkProblemsDesc, prometheus.GaugeValue, float64(problems), link)
		ch <- prometheus.MustNewConstMetric(linkBytesDesc, prometheus.CounterValue, float64(bytes), link)
	})
}
