package telemetry

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/backup"
)

type backupMetrics struct {
	bytes, failures prometheus.Counter
	last            *atomic.Int64 // Unix time of the last whole round in seconds, 0: none
}

func newBackupMetrics(r *prometheus.Registry) backupMetrics {
	m := backupMetrics{
		bytes:    counter(r, "streambus_backup_bytes_total", "Bytes uploaded to the backup by this node."),
		failures: counter(r, "streambus_backup_failures_total", "Backup rounds that failed."),
		last:     new(atomic.Int64),
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streambus_backup_last_timestamp_seconds", Help: "Unix time up to which this node's backup is complete; 0 without a backup.",
	}, func() float64 { return float64(m.last.Load()) }))
	return m
}

// BackupEvents returns the handlers of the backup's events.
func (m *Metrics) BackupEvents() backup.Events {
	return backup.Events{
		Done: func(at time.Time, bytes int64) {
			m.backup.last.Store(at.Unix())
			m.backup.bytes.Add(float64(bytes))
		},
		Failed: func(err error) {
			m.backup.failures.Inc()
			m.Retrying("backup", err)
		},
	}
}
