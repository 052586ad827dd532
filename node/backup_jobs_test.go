package node

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestBackupJobsAreReportedOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		plain := startNode(t, env.NewMem())
		enabled := startNode(t, env.NewMem(), "backup.enable=true", "backup.omit.credentials=true", "remote.log.storage.url=file://"+t.TempDir())
		time.Sleep(30 * time.Second)
		for n, want := range map[*Node][]jobs.Name{plain: nil, enabled: {jobs.Backup, jobs.BackupAudit, jobs.BackupSweep}} {
			var advanced []jobs.Name
			n.backupJobs(func(s jobs.Sample) {
				if s.Progress > 0 || want == nil {
					advanced = append(advanced, s.Job)
				}
			})
			if !slices.Equal(advanced, want) {
				t.Errorf("got %v, want %v", advanced, want)
			}
		}
	})
}
