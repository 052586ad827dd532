package telemetry

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/env"
)

type backupMetrics struct {
	bytes, failures prometheus.Counter
	last            *atomic.Int64 // Unix time of the last whole round in seconds, 0: none
	started         *atomic.Int64 // Unix time at which the writer started, 0: backups are off
	point           *atomic.Int64 // Unix time of the newest restore point; not positive unless this node watches them
}

func newBackupMetrics(r *prometheus.Registry) backupMetrics {
	m := backupMetrics{
		bytes:    counter(r, "streambus_backup_bytes_total", "Bytes uploaded to the backup by this node."),
		failures: counter(r, "streambus_backup_failures_total", "Backup rounds that failed."),
		last:     new(atomic.Int64),
		point:    new(atomic.Int64),
		started:  new(atomic.Int64),
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streambus_backup_last_timestamp_seconds", Help: "Unix time up to which this node's backup is complete; 0 without a backup.",
	}, func() float64 { return float64(m.last.Load()) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streambus_backup_age_seconds",
		Help: "Age of the newest restore point on the active controller and the first live broker, elsewhere of the node's last round; 0 if backups are off.",
	}, func() float64 { return m.age().Seconds() }))
	return m
}

func (m backupMetrics) age() time.Duration {
	since := cmp.Or(m.last.Load(), m.started.Load())
	if since == 0 {
		return 0
	}
	if point := m.point.Load(); point > 0 {
		since = min(since, point)
	}
	return env.System().Clock.Now().Sub(time.Unix(since, 0))
}

// BackupAge returns the value of streambus_backup_age_seconds.
func (m *Metrics) BackupAge() time.Duration { return m.backup.age() }

// BackupEvents returns the handlers of the backup's events.
func (m *Metrics) BackupEvents() backup.Events {
	return backup.Events{
		Started: func(at time.Time) { m.backup.started.Store(at.Unix()) },
		Done: func(at time.Time, bytes int64) {
			m.backup.last.Store(at.Unix())
			m.backup.bytes.Add(float64(bytes))
		},
		RestorePoint: func(at time.Time, _ string) { m.backup.point.Store(at.Unix()) },
		Failed: func(err error) {
			m.backup.failures.Inc()
			m.Retrying("backup", err)
		},
	}
}
