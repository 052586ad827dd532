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
	Cause   string        `json:"cause,omitempty"`
	Listing *RoundListing `json:"listing,omitempty"`
}

// BackupRound is a round that a node has stored.
type BackupRound struct {
	At         time.Time `json:"at"`
	EndedAgeMs int64     `json:"endedAgeMs"`
}

// RoundListing names the nodes of which one node has found a round between two times in its store.
type RoundListing struct {
	After   time.Time `json:"after"`
	Before  time.Time `json:"before"`
	AgeMs   int64     `json:"ageMs"` // since the listing began
	Writers []int32   `json:"writers,omitempty"`
}

// lacks reports whether the listing would have found a node's round if both used the same store. It takes the round before the last one,
// which a listing has usually followed. The times of rounds are their names and the ages are monotonic, so the nodes' clocks may differ.
func (l *RoundListing) lacks(node int32, r *BackupRound) bool {
	return r.At.After(l.After) && r.At.Before(l.Before) && l.AgeMs+statusSkewMs < r.EndedAgeMs && !slices.Contains(l.Writers, node)
}

// statusSkewMs covers the time between two nodes' responses to a status request.
const statusSkewMs = 1000

// checkSharedStore reports the brokers whose rounds another node does not find, as with a directory of the same name on each machine.
func (fs *findings) checkSharedStore(c *Cluster) {
	var watchers []*NodeStatus
	for i := range c.Nodes {
		if b := c.Nodes[i].Backup; b != nil && b.RestorePoint != nil && b.RestorePoint.Listing != nil {
			watchers = append(watchers, &c.Nodes[i])
		}
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if !n.Broker || n.Backup == nil || n.Backup.PreviousRound == nil {
			continue
		}
		for _, w := range watchers {
			if w.ID != n.ID && w.Backup.RestorePoint.Listing.lacks(n.ID, n.Backup.PreviousRound) {
				fs.add(restorePointLate, n.object(), "its rounds succeed, but the store of node %d lacks them", w.ID)
				break
			}
		}
	}
}

// checkRestorePoints judges the result of the backup. Every node's own rounds can succeed while no restore point arises.
func (fs *findings) checkRestorePoints(c *Cluster) {
	if !slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.Backup != nil }) {
		return
	}
	fs.checkSharedStore(c)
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
