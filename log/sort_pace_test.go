package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
)

func TestAStepUsesTheFreeMemoryToCopyOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		logs     int
		free     int64 // in files
		min, max float64
	}{
		"enough is free":               {logs: 70, free: 8, max: 1.03},
		"slightly shorter runs":        {logs: 40, max: 1.15},
		"much shorter runs are joined": {logs: 200, min: 1.4, max: 2},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			r := newSortRun(t)
			r.e.opts.PageCacheBytes = 2 * sortFileBytes
			r.e.opts.FreePageCache = func() int64 { return c.free * sortFileBytes }
			r.e.rewrite.measureExcess()
			r.logs = createLogs(t, r.e, 2, c.logs)
			r.produce(12, smallBatch/2)
			copies := r.copiedShare()
			for _, f := range r.e.seal.sealedFiles(false) {
				if f.Sort.Level == 1 { // will be copied again
					copies += float64(f.Live) / float64(r.e.Stats().AppendedBytes)
				}
			}
			if copies < max(c.min, 0.7) || copies > c.max {
				t.Errorf("each byte is copied %.2f times", copies)
			}
			r.checkRecovery()
		})
	}
}

func TestSortingHurriesBeforeItsInputLeavesTheMemory(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		c := &r.e.rewrite
		r.e.opts.PageCacheBytes = 6 * sortFileBytes
		r.e.opts.CopyJobs = 2
		r.fillFile(4 * smallBatch)
		first, _, _ := c.pick(nil)
		for files, want := range []bool{false, false, false, true} {
			r.fillFile(4 * smallBatch)
			if admitted := !c.excluded([]*catalog.Step{&first}, false)[catalog.JobSort]; admitted != want && files != 2 { // which is the boundary
				t.Errorf("%d files wait, and a second step is admitted: %t", files+1, admitted)
			}
		}
		r.e.background.scheduler.SetCPUBusy(true)
		if !c.excluded([]*catalog.Step{&first}, false)[catalog.JobSort] {
			t.Error("a second step is admitted without a spare processor")
		}
		if got := c.headroom(first.Files[0]); got < sortFileBytes/2 || got > 3*sortFileBytes/2 {
			t.Errorf("producers can write %d bytes before the first file leaves the memory", got)
		}
	})
}

func TestTheRewriterLooksForWorkAsOftenAsFilesFill(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		closeEngine(t, r.e)
		r.e = r.open(func(o *Options) {
			scaledForSorting(o)
			o.MaintenanceInterval = time.Second
		})
		r.logs = createLogs(t, r.e, 2, 10)
		r.advance(time.Second)
		r.fillFile(4 * smallBatch)
		r.advance(time.Second)
		before := r.e.Stats().Sorts
		r.fillFile(4 * smallBatch)
		r.advance(time.Second / 4)
		if sorts := r.e.Stats().Sorts; before == 0 || sorts == before {
			t.Errorf("%d steps, and then %d", before, sorts-before)
		}
	})
}

func TestStepsAreLargerOnlyWhileSortingIsBehind(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		c := &r.e.rewrite
		for range wantBacklogFiles + 2 {
			r.fillFile(4 * smallBatch)
		}
		usual, _, _ := c.pick(nil)
		c.sortDeficit.Store(2 * maxSortDeficit)
		behind, _, _ := c.pick(nil)
		if len(usual.Files) != 1 || len(behind.Files) < wantBacklogFiles-1 || len(behind.Files) > wantBacklogFiles || !behind.Complete {
			t.Errorf("a step takes %d files, and %d when sorting is behind", len(usual.Files), len(behind.Files))
		}
		r.work()
		if deficit := c.sortDeficit.Load(); deficit != 0 || r.copiedShare() < 0.9 {
			t.Errorf("%.2f of the records are sorted, and the next step starts with a deficit of %d", r.copiedShare(), deficit)
		}
		r.checkRecovery()
	})
}
