package health

import (
	"fmt"
	"slices"
	"time"
)

// SlowDisk is a log directory whose syncs have been slow for some seconds.
type SlowDisk struct {
	Path    string        `json:"path"`
	Latency time.Duration `json:"latency"`
	// Outlier is set if other brokers' disks are far faster, so that the replicas of this one give way to theirs.
	Outlier     bool          `json:"outlier,omitempty"`
	PeerLatency time.Duration `json:"peerLatency,omitempty"` // 0 if it is unknown
	// RecoveryLeft is for how much longer its syncs must be fast.
	RecoveryLeft time.Duration `json:"recoveryLeft"`
	// Replicas counts its replicas of topics whose writes wait for syncs, and InSync those of them that are in the ISR.
	Replicas int `json:"replicas"`
	InSync   int `json:"inSync"`
}

// slow reports whether the node has a disk that is far slower than those of other brokers.
func (n *NodeStatus) slow() bool {
	return slices.ContainsFunc(n.ReplicaFaults.SlowDisks, func(d SlowDisk) bool { return d.Outlier })
}

func (fs *findings) checkSlowDisks(n *NodeStatus) {
	for _, d := range n.ReplicaFaults.SlowDisks {
		dir := n.part(KindDirectory, d.Path)
		latency := "syncs took " + d.Latency.Round(time.Millisecond).String()
		if d.PeerLatency > 0 {
			latency += fmt.Sprintf(" (%s on other brokers)", d.PeerLatency.Round(100*time.Microsecond))
		}
		if d.Outlier {
			fs.add(diskSlow, dir, "%s; %d replicas have left their ISRs, and writes to %d partitions still wait for it; it returns after %s more of fast syncs",
				latency, d.Replicas-d.InSync, d.InSync, d.RecoveryLeft.Round(time.Second))
		} else {
			fs.add(syncsSlow, dir, "%s; writes to %d partitions wait for it", latency, d.InSync)
		}
	}
}

// slowCause returns the end of a detail about replicas that are out of sync.
func (p *Partition) slowCause(missing []int32) string {
	slow := p.slowAmong(missing)
	if len(slow) == 0 {
		return ""
	}
	return fmt.Sprintf(", because of a slow disk or a corrupt index on %v", slow)
}

func (p *Partition) slowAmong(replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return !slices.Contains(p.Slow, id) })
}

// attributeToSlowDisks sets CausedBy if slow disks or corrupt indexes explain all under-replicated partitions, whose own next step
// would then mislead.
func (fs *findings) attributeToSlowDisks(list []Finding) {
	find := func(c *Check) int { return slices.IndexFunc(list, func(f Finding) bool { return f.Check == c.Name }) }
	i := find(underReplicated)
	for _, cause := range []*Check{diskSlow, indexCorrupt} {
		if i >= 0 && find(cause) >= 0 && list[i].Count == fs.slowOnly {
			list[i].CausedBy = cause.Name
		}
	}
}
