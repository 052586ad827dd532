package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/objstore/timeline"
)

// restoredTables says what a restore means for the cluster's Iceberg tables.
type restoredTables struct {
	Topics []string   `json:"topics"`
	Case   tablesCase `json:"case"`
	Advice string     `json:"advice"`
}

type tablesCase string

const (
	tablesContinue  tablesCase = "continued"
	tablesOfDrill   tablesCase = "drill"
	originalRunning tablesCase = "original-may-be-running"
	originalStopped tablesCase = "original-stopped"
)

// maxHeartbeatAge is the age from which a timeline's heartbeat shows that its cluster has stopped.
const maxHeartbeatAge = 2 * timeline.HeartbeatInterval

// describeRestoredTables returns nil if no topic has a table.
func describeRestoredTables(found backup.Restored, cfg *config.Config, onlyMetadata bool, now time.Time) *restoredTables {
	if len(found.IcebergTopics) == 0 {
		return nil
	}
	const (
		ownTables = "The restored cluster starts new tables with only the restored records, and does not write to the original's. "
		takeOver  = "run `streambus iceberg take-over --all` once the restored nodes are up, to continue the original's tables"
	)
	t := &restoredTables{Topics: found.IcebergTopics}
	age := max(now.Sub(found.Heartbeat), 0).Round(time.Second)
	switch {
	case onlyMetadata:
		t.Case = tablesContinue
		t.Advice = "The tables continue, because the timeline stays the same"
	case !cfg.Bool("backup.enable") && cfg.Origin("backup.enable") != config.OriginDefault:
		t.Case = tablesOfDrill
		t.Advice = ownTables + "With backup.enable=false this counts as a drill, which needs no action"
	case age < maxHeartbeatAge:
		t.Case = originalRunning
		t.Advice = ownTables + fmt.Sprintf("The original was active %s ago, and may still be running. A drill needs no action. If the original is lost, %s", age, takeOver)
	default:
		t.Case = originalStopped
		t.Advice = ownTables + "The original has stopped. Unless this is a drill, " + takeOver
	}
	return t
}

func (t *restoredTables) String() string {
	const maxNames = 5
	names := strings.Join(t.Topics[:min(len(t.Topics), maxNames)], ", ")
	if more := len(t.Topics) - maxNames; more > 0 {
		names += fmt.Sprintf(" and %d more topics", more)
	}
	return fmt.Sprintf("Iceberg tables of %s: %s", names, t.Advice)
}
