package log

import (
	"math"

	"github.com/streambus/streambus/internal/jobs"
)

// meters count the progress of the background jobs. All are periodic, because they find their work by running. Deciding that no step is
// due, or that it must yield to other work, is progress: the backlog gauges and the check compaction_backlog show what waits.
type meters struct {
	retention, reclamation, unlinking, sorting, cleaner, scrubber jobs.Meter
}

func (m *meters) of(kind jobKind) *jobs.Meter {
	switch {
	case kind == jobClean:
		return &m.cleaner
	case kind.sorts():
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
	stepTime := maxStepTime
	if e.unlink.running.IsLocked() { // the jobs wait for it between steps, which takes long after a large deletion
		stepTime = math.MaxInt64
	}
	report(m.reclamation.Sample(jobs.Sample{Job: jobs.Reclamation, Scope: scope, Backlog: stats.Backlog.Reclaim, Delay: stepTime}))
	report(m.sorting.Sample(jobs.Sample{Job: jobs.Sorting, Scope: scope, Backlog: stats.Backlog.Sort, Delay: stepTime}))
	report(m.cleaner.Sample(jobs.Sample{
		Job: jobs.Cleaner, Scope: scope, Backlog: stats.Backlog.Clean, Delay: max(stepTime, e.rewrite.cleaner.interval()),
	}))
	if e.counts.scrubbing.Load() {
		report(m.scrubber.Sample(jobs.Sample{Job: jobs.Scrubber, Scope: scope, Backlog: e.counts.unscrubbed.Load()}))
	}
}
