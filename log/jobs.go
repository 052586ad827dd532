package log

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
)

// meters count the progress of the background jobs. All are periodic, because they find their work by running. Deciding that no step is
// due, or that it must yield to other work, is progress: the backlog gauges and the check compaction_backlog show what waits.
type meters struct {
	retention, reclamation, unlinking, sorting, cleaner, scrubber jobs.Meter

	longWaits atomic.Int32 // see awaitUnlinker
}

// isFailure reports whether an attempt that has ended with err counts as failed. A job waits for space by design, and the checks of the
// disk report that.
func isFailure(err error) bool {
	return err != nil && !errors.Is(err, errStop) && !errors.Is(err, errSourcesChanged) && !errors.Is(err, ErrFull) && !env.IsNoSpace(err)
}

func (m *meters) of(kind catalog.JobKind) *jobs.Meter {
	switch {
	case kind == catalog.JobClean:
		return &m.cleaner
	case kind.Sorts():
		return &m.sorting
	}
	return &m.reclamation
}

// ReportJobs is the engine's jobs.Source. A failed engine runs no jobs.
func (e *Engine) ReportJobs(report func(jobs.Sample)) {
	if e.usable() != nil {
		return
	}
	var stats Stats
	e.rewrite.addStats(&stats)
	m, scope := &e.meters, jobs.Scope{Directory: e.dir}
	report(m.retention.Sample(jobs.Sample{Job: jobs.Retention, Scope: scope, Delay: e.opts.RetentionInterval}))
	report(m.unlinking.Sample(jobs.Sample{
		Job: jobs.Reclamation, Scope: jobs.Scope{Directory: e.dir, Task: "removing files"}, Progress: e.counts.unlinks.Load(), Delay: maxStepTime,
	}))
	if m.longWaits.Load() > 0 {
		m.reclamation.Advance()
		m.sorting.Advance()
		m.cleaner.Advance()
	}
	report(m.reclamation.Sample(jobs.Sample{Job: jobs.Reclamation, Scope: scope, Backlog: stats.Backlog.Reclaim, Delay: maxStepTime}))
	report(m.sorting.Sample(jobs.Sample{Job: jobs.Sorting, Scope: scope, Backlog: stats.Backlog.Sort, Delay: maxStepTime, Queue: e.sortQueue(stats.Backlog.Sort)}))
	report(m.cleaner.Sample(jobs.Sample{
		Job: jobs.Cleaner, Scope: scope, Backlog: stats.Backlog.Clean, Delay: max(maxStepTime, e.rewrite.cleaner.interval()),
	}))
	if e.counts.scrubbing.Load() {
		report(m.scrubber.Sample(jobs.Sample{Job: jobs.Scrubber, Scope: scope, Backlog: e.counts.unscrubbed.Load()}))
	}
}

// sortGrace lets sorting yield to a burst of writes.
const sortGrace = 4 * time.Minute

// sortQueue counts an appended byte as done once it no longer waits, whether it was sorted, has expired or needed no sorting. The input of
// one step is not due, because sorting collects it by design.
func (e *Engine) sortQueue(backlog int64) jobs.Queue {
	due := max(backlog-e.rewrite.sortInputs().SortBytes, 0)
	return jobs.Queue{Done: e.counts.appendedBytes.Load() - due, Waiting: due, Due: due, Grace: sortGrace}
}

// awaitUnlinker unlinks files between two steps. After a large deletion that takes long, and holds up all jobs of the rewriter. They count
// as advancing meanwhile, because the unlinker has a meter of its own. The usual short waits must not hide a job that hangs.
func (c *rewriter) awaitUnlinker() error {
	longWaits := &c.e.meters.longWaits
	timer := c.e.env.Clock.AfterFunc(usualStepTime, func() { longWaits.Add(1) })
	err := c.e.unlink.runThrottled()
	fired := !timer.Stop()
	if fired {
		longWaits.Add(-1)
	}
	return err
}
