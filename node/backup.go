package node

import (
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/config"
)

// checkBackup refuses a configuration of backups that can't work, and returns the key.
func (n *Node) checkBackup() (*backup.Key, error) {
	if !n.o.Config.Bool("backup.enable") {
		return nil, nil
	}
	key, err := backup.ReadKey(n.o.Config.String("backup.key.file"))
	if err == nil && key == nil {
		n.log.Warn("backup.key.file is not set: passwords and tokens of users are not in the backup, nor are sensitive dynamic configs")
	}
	return key, err
}

// backUp puts what is new into the object store until the node ends.
func (n *Node) backUp() {
	c := n.o.Config
	if n.objects.store == nil || !c.Bool("backup.enable") {
		return
	}
	o := backup.Options{
		Env: n.o.Env, Store: n.objects.store, NodeID: n.settings.nodeID, Partitions: n.manager, Image: n.quorum.Image,
		Leads:    func() bool { return n.isActiveController() },
		Interval: c.Duration("backup.interval.ms"), Whole: c.Duration("backup.full.interval.ms"), Keep: c.Duration("backup.retention.ms"), Key: n.objects.key,
		Events: n.monitor.Local.ObserveBackup(n.metrics.BackupEvents()), DeleteFrom: n.o.Env.Clock.Now().Add(deletePause(c)),
	}
	n.running.Go(func() { backup.WatchRestorePoints(n.ending, o) })
	backup.NewWriter(o).Run(n.ending)
}

// deleteDelay is how long an object stays that its log has lost: a restore may need it.
func deleteDelay(c *config.Config) time.Duration {
	d := c.Duration("remote.log.delete.delay.ms")
	if c.Bool("backup.enable") {
		retention := c.Duration("backup.retention.ms")
		d = max(d, retention, d+retention) // the sum may overflow
	}
	return d
}
