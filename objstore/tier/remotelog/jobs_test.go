package remotelog

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// stalled returns the jobs that have work and make no progress for a minute, which exceeds their delay.
func (w *world) stalled() (names []jobs.Name) {
	const window = time.Minute
	var unchanged []jobs.Sample
	for i := range 5 {
		if i > 0 {
			time.Sleep(window / 4)
		}
		var working []jobs.Sample
		w.c.ReportJobs(func(kafkaproto.TopicID) string { return "orders" }, func(s jobs.Sample) {
			same := func(old jobs.Sample) bool { return old.Job == s.Job && old.Progress == s.Progress }
			if (s.Backlog > 0 || s.Periodic) && s.Delay < window && (i == 0 || slices.ContainsFunc(unchanged, same)) {
				working = append(working, s)
			}
		})
		unchanged = working
	}
	for _, s := range unchanged {
		names = append(names, s.Job)
	}
	return names
}

func (w *world) expectStalled(when string, want ...jobs.Name) {
	w.t.Helper()
	time.Sleep(2 * time.Minute)
	if got := w.stalled(); !slices.Equal(got, want) {
		w.t.Errorf("%s: stalled jobs are %v, want %v", when, got, want)
	}
}

func TestFailingJobIsStalledUntilItSucceeds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := oneObjectWorld(t, true, func(o *Options) {
			o.AuditInterval = 30 * time.Second
			o.RetryPause, o.LongestPause = 20*time.Second, 20*time.Second
		})
		w.expectStalled("idle")
		addSegment := func() { w.fill(len(w.all) + segmentBytes) }
		for _, c := range []struct {
			job        jobs.Name
			call, name string
			work       func()
		}{
			{jobs.TierUpload, "put", "/4/0", addSegment},
			{jobs.TierManifest, "put", tier.ManifestName, addSegment},
			{jobs.TierAudit, "list", "/4/", func() {}},
			{jobs.TierSweep, "delete", "/4/", func() { must(t, w.log.AdvanceStart(w.tieredEnd())) }},
		} {
			w.respond(func(call, name string, _ int64) int {
				return statusIf(call == c.call && strings.Contains(name, c.name), 403)
			})
			c.work()
			w.expectStalled(c.call+" fails", c.job)
			w.respond(func(string, string, int64) int { return 0 })
			w.expectStalled(c.call + " works again")
		}
	})
}

func TestHungReconcileStallsItsJobs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := oneObjectWorld(t, true, func(o *Options) { o.AuditInterval = 30 * time.Second })
		w.lead.reconciling.Lock()
		w.expectStalled("without reconcile", jobs.TierUpload, jobs.TierSweep, jobs.TierAudit)
		w.lead.reconciling.Unlock()
		w.expectStalled("with reconcile")
	})
}

func TestSlowOrThrottledUploadIsNotStalled(t *testing.T) {
	for name, slow := range map[string]func(*world){
		"slow":      func(w *world) { w.c.smoothThrottle.set(20 << 10) },
		"throttled": func(w *world) { w.c.copyThrottle.set(10 << 10) },
	} {
		bubble.Test(t, func(t *testing.T) {
			w, _ := oneObjectWorld(t, true, nil)
			first := w.tieredEnd()
			slow(w)
			w.fill(len(w.all) + segmentBytes)
			w.expectStalled(name)
			if w.tieredEnd() != first {
				t.Errorf("%s: the upload has finished too early for this test", name)
			}
		})
	}
}
