package clustertest

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestStoreJobsAreStalledOnlyWhileTheStoreIsGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"local.retention.ms": "5000"}, "remote.log.audit.interval.ms=2000")
		z.produce(z.direct(), 0, 1)
		// The second observation pretends that the timeout has passed.
		stalled := func() (reported, stalled []jobs.Name) {
			var watchers [4]jobs.Watcher
			for id := 1; id <= 3; id++ {
				watchers[id].Observe(time.Now(), z.nodes[id].StoreJobs)
			}
			time.Sleep(8 * time.Second)
			for id := 1; id <= 3; id++ {
				for _, s := range watchers[id].Observe(time.Now().Add(jobs.Timeout), z.nodes[id].StoreJobs) {
					reported = append(reported, s.Job)
					if len(s.Stalled) > 0 {
						stalled = append(stalled, s.Job)
					}
				}
			}
			return reported, stalled
		}
		time.Sleep(time.Second)
		reported, got := stalled()
		for _, job := range []jobs.Name{jobs.TierUpload, jobs.TierManifest, jobs.TierSweep, jobs.TierAudit, jobs.DisklessMerge, jobs.DisklessSweep, jobs.DisklessAudit} {
			if !slices.Contains(reported, job) || slices.Contains(got, job) {
				t.Errorf("%s: the nodes report %v, of which %v are stalled", job, reported, got)
			}
		}
		z.check(os.Rename(z.store, z.store+".away"))
		time.Sleep(5 * time.Second)
		if _, got := stalled(); !slices.Contains(got, jobs.TierAudit) {
			t.Errorf("without the store, %v are stalled", got)
		}
		z.check(os.Rename(z.store+".away", z.store))
		time.Sleep(15 * time.Second)
		if _, got := stalled(); len(got) > 0 {
			t.Errorf("after the store has returned, %v are stalled", got)
		}
	})
}
