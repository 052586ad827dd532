package monitor

import (
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/health"
)

// icebergTables omits the tables without any problem and shortens the errors, which keeps the status of a node with many topics small.
func icebergTables(topics []icebergstatus.Topic, now time.Time) (tables []health.IcebergTable) {
	age := func(since time.Time) time.Duration {
		if since.IsZero() {
			return 0
		}
		return now.Sub(since)
	}
	for _, t := range topics {
		if t.BehindSince.IsZero() && t.FailingSince.IsZero() && t.MaintenanceError == "" && len(t.Gaps) == 0 &&
			t.RecentDeadLetters == nil && t.ParentLocation == "" {
			continue
		}
		table := health.IcebergTable{
			Topic: t.Topic, CommitInterval: time.Duration(t.CommitIntervalMs) * time.Millisecond,
			Lag: t.Lag, Behind: age(t.BehindSince), Failing: age(t.FailingSince),
			Error: fmt.Sprintf("%.400s", t.Error), MaintenanceError: fmt.Sprintf("%.400s", t.MaintenanceError),
			ParentTable: t.ParentLocation,
		}
		if t.RecentDeadLetters != nil {
			table.DeadLetters = t.RecentDeadLetters.String()
		}
		if len(t.Gaps) > 0 {
			latest := t.Gaps[len(t.Gaps)-1]
			table.Gap = fmt.Sprintf("offsets %d to %d of partition %d were %s", latest.From, latest.To-1, latest.Partition, latest.Kind)
			table.GapAge = age(latest.At)
		}
		tables = append(tables, table)
	}
	return tables
}
