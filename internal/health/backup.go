package health

import (
	"slices"
	"time"
)

var backupObjectsLost = &Check{"backup_objects_lost", Warning, "The object store has lost parts of the backup",
	"Find what deletes objects, such as a lifecycle rule. The brokers copy their records again, but some earlier restore points stay incomplete: " +
		"run `streambus backup verify`", "BackupObjectsLost"}

// RestorePoint describes the newest time to which the whole cluster can be restored.
type RestorePoint struct {
	AgeMs    int64 `json:"ageMs"`
	MaxAgeMs int64 `json:"maxAgeMs"` // beyond which it is late
	// Cause says why there is no later one, if that is known.
	Cause string `json:"cause,omitempty"`
}

// checkRestorePoints judges the result of the backup. Every node's own rounds can succeed while no restore point arises.
func (fs *findings) checkRestorePoints(c *Cluster) {
	if !slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.Backup != nil }) {
		return
	}
	var oldest RestorePoint
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Backup == nil && n.State == NodeUp && !n.stalled() && (n.Broker || n.Voter) {
			fs.add(restorePointLate, n.object(), "backup.enable is not set, but a restore point needs every broker and the active controller")
		}
		if b := n.Backup; b != nil && !b.LostFrom.IsZero() {
			fs.add(backupObjectsLost, n.object(), "restore points from %s until the repair may be incomplete", b.LostFrom.Format(time.RFC3339))
		}
		if b := n.Backup; b != nil && b.RestorePoint != nil && b.RestorePoint.AgeMs > oldest.AgeMs {
			oldest = *b.RestorePoint
		}
	}
	if oldest.AgeMs <= oldest.MaxAgeMs {
		return
	}
	detail := "no restore point for " + (time.Duration(oldest.AgeMs) * time.Millisecond).Round(time.Second).String()
	if oldest.Cause != "" {
		detail += ": " + oldest.Cause
	}
	fs.add(restorePointLate, c.object(), "%s", detail)
}
