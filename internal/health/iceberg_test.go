package health

import (
	"testing"
	"time"
)

func TestIcebergFindings(t *testing.T) {
	for table, want := range map[IcebergTable]string{
		{CommitInterval: time.Second, Behind: 5 * time.Minute, Failing: 10 * time.Second}: "",
		{CommitInterval: time.Hour, Behind: 5 * time.Hour, Failing: 2 * time.Hour}:        "",
		{CommitInterval: time.Second, Behind: 6 * time.Minute}:                            "iceberg_lag",
		{CommitInterval: time.Second, Failing: 11 * time.Second}:                          "iceberg_commit_failing",
		{DeadLetters: "all"}:                     "iceberg_dead_letters",
		{MaintenanceError: "denied"}:             "iceberg_commit_failing",
		{Gap: "deleted", GapAge: 23 * time.Hour}: "iceberg_gap",
		{Gap: "deleted", GapAge: 25 * time.Hour}: "",
	} {
		c := healthyCluster()
		c.Nodes[1].ObjectStores.IcebergTables = []IcebergTable{table}
		r := Evaluate(c, Options{MayDescribe: func(Kind, string) bool { return false }})
		if checksOf(r.Findings) != want || r.Healthy != (want == "") || want != "" && len(r.Findings[0].Objects) > 0 {
			t.Errorf("%+v: %+v, want %q without objects", table, r.Findings, want)
		}
		if restart, err := CheckRestart(c, 2, Options{}); err != nil || !restart.Ready {
			t.Errorf("%+v blocks a restart: %+v, %v", table, restart, err)
		}
	}
}
