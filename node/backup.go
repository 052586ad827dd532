package node

import (
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/objstore/backup"
)

// readBackupKey returns the key of backup.key.file. It returns nil if backups are disabled or no key is configured.
func (n *Node) readBackupKey() (*backup.Key, error) {
	if !n.o.Config.Bool("backup.enable") {
		return nil, nil
	}
	key, err := backup.ReadKey(n.o.Config.String("backup.key.file"))
	if err == nil && key == nil {
		n.log.Warn("backup.key.file is not set: passwords and tokens of users are not in the backup, nor are sensitive dynamic configs")
	}
	return key, err
}

// runBackups writes incremental backups to the object store until the node stops.
func (n *Node) runBackups() {
	c := n.o.Config
	if n.stores.store == nil || !c.Bool("backup.enable") {
		return
	}
	o := backup.Options{
		Env: n.o.Env, Store: n.stores.store, NodeID: n.settings.nodeID, Partitions: n.manager, Image: n.quorum.Image,
		Leads:    func() bool { return n.isActiveController() },
		Interval: c.Duration("backup.interval.ms"), Whole: c.Duration("backup.full.interval.ms"), Keep: c.Duration("backup.retention.ms"), Key: n.stores.backupKey,
		MemoryBytes: n.settings.budget.memory.Backup(),
		Events:      n.monitor.Local.ObserveBackup(n.metrics.BackupEvents()), DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)),
	}
	if end := quarantineEnd(c, n.quorum.Image()); end.After(o.DeleteFrom) {
		quarantine := c.Duration("log.quarantine.ms")
		o.DeleteFrom = monotime.Past(n.o.Env.Clock.Now(), end.Add(-quarantine)).Add(quarantine)
	}
	n.running.Go(func() { backup.WatchRestorePoints(n.ctx, o) })
	writer := backup.NewWriter(o)
	n.stores.backups.Store(writer)
	writer.Run(n.ctx)
}

// backupJobs is the jobs.Source of the backup. It reports nothing unless backups run.
func (n *Node) backupJobs(report func(jobs.Sample)) {
	if writer := n.stores.backups.Load(); writer != nil {
		writer.ReportJobs(report)
	}
}

// deleteDelay returns how long an object stays in the store after its log no longer references it. With backups, the
// delay includes their retention, because a restore may need the object.
func deleteDelay(c *config.Config) time.Duration {
	d := c.Duration("remote.log.delete.delay.ms")
	if c.Bool("backup.enable") {
		retention := c.Duration("backup.retention.ms")
		d = max(d, retention, d+retention) // the addition may overflow
	}
	return d
}
