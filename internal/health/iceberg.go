package health

import "time"

// A table is late or failing once it exceeds both a number of its commit intervals and a minimum time.
const (
	icebergLagIntervals     = 5
	minIcebergLag           = 5 * time.Minute
	icebergFailureIntervals = 2
	minIcebergFailure       = 10 * time.Second
	maxIcebergGapAge        = 24 * time.Hour
)

// IcebergTable is the state of a table that a node commits to. The node measures the durations, so clock skew does not affect them.
type IcebergTable struct {
	Topic            string        `json:"topic"`
	CommitInterval   time.Duration `json:"commitInterval"`
	Lag              int64         `json:"lag,omitempty"` // in offsets
	Behind           time.Duration `json:"behind,omitempty"`
	Failing          time.Duration `json:"failing,omitempty"`
	Error            string        `json:"error,omitempty"`
	MaintenanceError string        `json:"maintenanceError,omitempty"`
	Gap              string        `json:"gap,omitempty"` // describes the latest one
	GapAge           time.Duration `json:"gapAge,omitempty"`
	DeadLetters      string        `json:"deadLetters,omitempty"` // describes a rising share, its reason and the remedy
	ParentTable      string        `json:"parentTable,omitempty"` // the location of a table that could be taken over
}

func (fs *findings) checkIceberg(n *NodeStatus) {
	for _, t := range n.ObjectStores.IcebergTables {
		topic := n.part(KindTopic, t.Topic)
		if t.Failing > max(icebergFailureIntervals*t.CommitInterval, minIcebergFailure) {
			fs.add(icebergCommitFailing, topic, "failing for %s: %s", t.Failing.Round(time.Second), t.Error)
		} else if t.MaintenanceError != "" {
			fs.add(icebergCommitFailing, topic, "maintenance: %s", t.MaintenanceError)
		}
		if t.Behind > max(icebergLagIntervals*t.CommitInterval, minIcebergLag) {
			fs.add(icebergLag, topic, "behind for %s, last known lag %d", t.Behind.Round(time.Second), t.Lag)
		}
		if t.Gap != "" && t.GapAge < maxIcebergGapAge {
			fs.add(icebergGap, topic, "%s, detected %s ago", t.Gap, t.GapAge.Round(time.Second))
		}
		if t.DeadLetters != "" {
			fs.add(icebergDeadLetters, topic, "%s", t.DeadLetters)
		}
		if t.ParentTable != "" {
			fs.add(icebergNotContinued, topic, "the original's table is at %s", t.ParentTable)
		}
	}
}
