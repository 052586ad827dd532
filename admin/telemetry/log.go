package telemetry

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

type engineMetrics struct {
	syncs       prometheus.Histogram
	sealed      prometheus.Counter
	unlinked    prometheus.Counter
	corruptions prometheus.Counter
	failures    prometheus.Counter
}

func newEngineMetrics(r *prometheus.Registry) engineMetrics {
	return engineMetrics{
		syncs:       histogram(r, "streambus_log_sync_seconds", "Latency of fdatasync on the write-ahead log.", seconds),
		sealed:      counter(r, "streambus_log_sealed_files_total", "Files of the write-ahead log that were sealed."),
		unlinked:    counter(r, "streambus_log_unlinked_files_total", "Obsolete files deleted."),
		corruptions: counter(r, "streambus_log_corruptions_total", "Corrupt regions found in data files."),
		failures:    counter(r, "streambus_log_troubles_total", "Storage operations that failed and are retried."),
	}
}

// LogEvents returns the handlers of the storage engine's events.
func (m *Metrics) LogEvents() log.Events {
	e, l := &m.engine, m.log
	return log.Events{
		Synced:   func(took time.Duration) { e.syncs.Observe(took.Seconds()) },
		Sealed:   func(uint32, int64, int) { e.sealed.Inc() },
		Unlinked: func(uint32) { e.unlinked.Inc() },
		Full: func(full bool, free uint64) {
			if full {
				l.Error("disk is full, rejecting produce requests", "free", free)
				return
			}
			l.Info("disk space available, accepting produce requests", "free", free)
		},
		Recovering: func(dir string, done, total int) { l.Info("recovering the log", "dir", dir, "percent", 100*done/total) },
		Recovered: func(r log.Recovery) {
			l.Info("log recovered", "clean", r.Clean, "logs", r.Logs, "files", r.Files, "frames", r.Frames, "bytes", r.Bytes,
				"took", r.Took)
		},
		Corruption: func(err *log.CorruptionError) {
			e.corruptions.Inc()
			l.Error("corruption found", "error", err)
		},
		IndexRebuilt: func(reason error) { l.Warn("index rebuilt from the data files", "reason", reason) },
		Quarantined: func(id kafkaproto.TopicPartition) {
			l.Warn("log quarantined: partition not found in the metadata", m.topicAttr(id), "topic_id", id.Topic.String(), "partition", int32(id.Partition),
				"kept_for", "log.quarantine.ms")
		},
		Retained: func(id kafkaproto.TopicPartition, start kafkaproto.Offset) {
			l.Info("retention advanced the log start offset", m.topicAttr(id), "topic_id", id.Topic.String(), "partition", int32(id.Partition), "start", int64(start))
		},
		Deleted: func(id kafkaproto.TopicPartition, start, end kafkaproto.Offset) {
			l.Info("replica deleted", m.topicAttr(id), "topic_id", id.Topic.String(), "partition", int32(id.Partition), "start", int64(start), "end", int64(end))
		},
		Truncated: func(id kafkaproto.TopicPartition, end, oldEnd kafkaproto.Offset) {
			l.Info("replica truncated", m.topicAttr(id), "topic_id", id.Topic.String(), "partition", int32(id.Partition), "end", int64(end), "old_end", int64(oldEnd))
		},
		ErasureUnsupported: func(dir string, reason error) {
			l.Warn("log directory cannot free space in place, copying live records instead", "dir", dir, "reason", reason)
		},
		Trouble: func(what string, err error) {
			e.failures.Inc()
			if errors.Is(err, log.ErrCorrupt) { // a retry does not help, and it may be reported only once
				l.Error("storage maintenance failed", "what", what, "error", err)
				return
			}
			m.Retrying("storage", err, "what", what)
		},
	}
}

// engineStats reads the counters of the engine at each scrape.
type engineStats struct{ read func() log.Stats }

// engineRows are the metrics of engineStats.
var engineRows = []struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(log.Stats) float64
}{
	row("streambus_log_logs", "Logs in the data directory.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Logs) }),
	row("streambus_log_open_files", "Files the engine holds open.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.OpenFiles) }),
	row("streambus_log_wal_files", "Files of the write-ahead log.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.WALFiles) }),
	row("streambus_log_spare_files", "Obsolete files kept for reuse.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Spares) }),
	row("streambus_log_recycled_files_total", "Write-ahead log files created by reusing an obsolete file.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Recycled) }),
	row("streambus_log_unsealed_bytes", "Bytes that crash recovery would have to scan.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.UnsealedBytes) }),
	row("streambus_log_queued_bytes", "Bytes queued for writing.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.QueuedBytes) }),
	row("streambus_log_live_bytes", "Bytes of records within retention.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.LiveBytes) }),
	row("streambus_log_memory_entries", "Index entries in memory.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.MemoryEntries) }),
	row("streambus_log_quarantined", "Logs in quarantine.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(len(s.Quarantined)) }),
	row("streambus_log_full", "1 while the disk is too full to accept records.", prometheus.GaugeValue, func(s log.Stats) float64 { return bit(s.Full) }),
	row("streambus_log_appends_total", "Appends.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Appends) }),
	row("streambus_log_appended_bytes_total", "Bytes of record batches appended.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.AppendedBytes) }),
	row("streambus_log_frames_total", "Frames written.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Frames) }),
	row("streambus_log_written_bytes_total", "Bytes written to the write-ahead log, frame headers included.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.WrittenBytes) }),
	row("streambus_log_writes_total", "Vectored writes.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Writes) }),
	row("streambus_log_scrubbed_bytes_total", "Bytes read and verified by the scrubber.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Scrubbed) }),
	row("streambus_log_linked_bytes", "Bytes of segments imported from Apache Kafka that are still in use.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Linked.Bytes) }),
	row("streambus_log_unchecked_bytes", "Bytes of imported segments that have not passed their first check.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Linked.UncheckedBytes) }),
	row("streambus_log_sorted_files", "Sorted files, which store each log's records contiguously.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.SortedFiles) }),
	row("streambus_log_compaction_backlog_bytes", "Bytes of record batches waiting to be copied to sorted files.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.CompactionBacklog) }),
	row("streambus_log_dead_bytes", "Bytes allocated to sealed files that no longer belong to any log.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Backlog.DeadBytes) }),
	row("streambus_log_reclaim_backlog_bytes", "Bytes that space reclamation has to copy or erase.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Backlog.Reclaim) }),
	row("streambus_log_sort_backlog_bytes", "Live bytes waiting to be sorted by partition.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Backlog.Sort) }),
	row("streambus_log_cleaner_backlog_bytes", "Dirty bytes of the logs that are due for compaction by key.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Backlog.Clean) }),
	row("streambus_log_deletion_overdue_files", "Files that hold deleted records beyond log.deletion.deadline.ms.", prometheus.GaugeValue, func(s log.Stats) float64 { return float64(s.Backlog.OverdueFiles) }),
	row("streambus_log_erased_bytes_total", "Bytes that were freed by punching holes in files.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Erased) }),
	row("streambus_log_compacted_bytes_total", "Bytes of record batches that compaction has copied.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Compacted) }),
	row("streambus_log_sorts_total", "Sorting steps, each of which makes short runs of records contiguous.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Sorts) }),
	row("streambus_log_cleaned_bytes_total", "Bytes of record batches read by log compaction.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Cleaned) }),
	row("streambus_log_cleaned_away_bytes_total", "Bytes of record batches removed by log compaction.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.CleanedAway) }),
	row("streambus_log_background_paused_seconds_total", "Time that background tasks have paused in favour of producers.", prometheus.CounterValue, func(s log.Stats) float64 { return s.BackgroundPaused.Seconds() }),
	row("streambus_log_syncs_total", "Syncs.", prometheus.CounterValue, func(s log.Stats) float64 { return float64(s.Syncs) }),
}

var writtenByCause = prometheus.NewDesc("streambus_log_file_written_bytes_total", "Bytes written to the files of the storage engine.", []string{"cause"}, nil)

func row(name, help string, kind prometheus.ValueType, of func(log.Stats) float64) (r struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	of   func(log.Stats) float64
}) {
	r.desc, r.kind, r.of = prometheus.NewDesc(name, help, nil, nil), kind, of
	return r
}

// Describe implements prometheus.Collector.
func (engineStats) Describe(ch chan<- *prometheus.Desc) {
	for _, r := range engineRows {
		ch <- r.desc
	}
	ch <- writtenByCause
}

// Collect implements prometheus.Collector.
func (e engineStats) Collect(ch chan<- prometheus.Metric) {
	s := e.read()
	for _, r := range engineRows {
		ch <- prometheus.MustNewConstMetric(r.desc, r.kind, r.of(s))
	}
	for cause, bytes := range s.WrittenByCause {
		ch <- prometheus.MustNewConstMetric(writtenByCause, prometheus.CounterValue, float64(bytes), cause)
	}
}
