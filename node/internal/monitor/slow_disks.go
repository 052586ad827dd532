package monitor

import (
	"slices"

	"github.com/streambus/streambus/internal/health"
)

// addSlowDisks reports the slow directories. It must run after addDisk, and never waits for a disk.
func (s *Sources) addSlowDisks(status *health.NodeStatus) {
	for _, d := range s.Partitions.SlowDisks() {
		path := d.Dir.Absolute()
		status.ReplicaFaults.SlowDisks = append(status.ReplicaFaults.SlowDisks, health.SlowDisk{
			Path: path, Latency: d.Latency, Outlier: d.Outlier, PeerLatency: d.PeerLatency, RecoveryLeft: d.RecoveryLeft,
			Replicas: d.Replicas, InSync: d.InSync,
		})
		i := slices.IndexFunc(status.Disks, func(disk health.Disk) bool { return disk.Path == path })
		if d.Outlier && i >= 0 && status.Disks[i].State == health.DiskOK {
			status.Disks[i].State = health.DiskSlow
		}
	}
}
