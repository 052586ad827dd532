package node

import (
	"errors"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/monotime"
)

// readBackupKey checks the properties that backups require, and returns the key of backup.key.file. It returns nil if backups are disabled
// or omit credentials.
func readBackupKey(c *config.Config) (*backup.Key, error) {
	file := c.String("backup.key.file")
	switch omits := c.Bool("backup.omit.credentials"); {
	case !c.Bool("backup.enable"):
		return nil, nil
	case c.String("remote.log.storage.url") == "":
		return nil, errors.New("backup.enable requires remote.log.storage.url")
	case file == "" && !omits:
		return nil, errors.New("backup.enable requires a key, because an unencrypted backup omits SCRAM users and other credentials: " +
			"set backup.key.file to the same secret on all nodes, or set backup.omit.credentials=true to back up without them, as release 0.9.0 did")
	case file != "" && omits:
		return nil, errors.New("backup.omit.credentials=true is for backups without a key: remove it, or remove backup.key.file")
	}
	return backup.ReadKey(file)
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
		MemoryBytes: n.settings.budget.memory.Backup(), StateDir: n.layout.Metadata.Path,
		Events: n.monitor.Local.ObserveBackup(n.metrics.BackupEvents()), DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)),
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
