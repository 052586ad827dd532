package telemetry

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
)

type backupMetrics struct {
	bytes, failures prometheus.Counter
	// The times have a monotonic reading, and are nil before their event.
	last    *atomic.Pointer[time.Time] // of the last whole round
	started *atomic.Pointer[time.Time] // of the writer
	point   *atomic.Pointer[time.Time] // of the newest restore point; zero unless this node watches them
}

func newBackupMetrics(r *prometheus.Registry) backupMetrics {
	m := backupMetrics{
		bytes:    counter(r, "streambus_backup_bytes_total", "Bytes uploaded to the backup by this node."),
		failures: counter(r, "streambus_backup_failures_total", "Backup rounds that failed."),
		last:     new(atomic.Pointer[time.Time]),
		point:    new(atomic.Pointer[time.Time]),
		started:  new(atomic.Pointer[time.Time]),
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streambus_backup_last_timestamp_seconds", Help: "Unix time up to which this node's backup is complete; 0 without a backup.",
	}, func() float64 {
		if last := m.last.Load(); last != nil {
			return float64(last.Unix())
		}
		return 0
	}))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streambus_backup_age_seconds",
		Help: "Age of the newest restore point on the active controller and the first live broker, elsewhere of the node's last round; 0 if backups are off.",
	}, func() float64 { return m.age().Seconds() }))
	return m
}

func (m backupMetrics) age() time.Duration {
	since := cmp.Or(m.last.Load(), m.started.Load())
	if since == nil {
		return 0
	}
	if point := m.point.Load(); point != nil && !point.IsZero() && point.Before(*since) {
		since = point
	}
	return max(env.System().Clock.Now().Sub(*since), 0)
}

// BackupEvents returns the handlers of the backup's events.
func (m *Metrics) BackupEvents() backup.Events {
	return backup.Events{
		Started: func(at time.Time) { m.backup.started.Store(&at) },
		Done: func(at time.Time, bytes int64) {
			m.backup.last.Store(&at)
			m.backup.bytes.Add(float64(bytes))
		},
		RestorePoint: func(at time.Time, _ string) { m.backup.point.Store(&at) },
		Failed: func(err error) {
			m.backup.failures.Inc()
			m.Retrying("backup", err)
		},
	}
}
