package jobs

import (
	"slices"
	"time"
)

// Timeout is how long a job with work may go without progress, beyond its Delay.
const Timeout = 5 * time.Minute

// Watcher applies the rule to successive samples. The zero value is ready for use.
type Watcher struct {
	working map[instance]lastProgress
}

type instance struct {
	job   Name
	scope Scope
}

type lastProgress struct {
	value int64
	at    time.Time // or when the work arose, if that was later
}

// Status sums up the instances of a job.
type Status struct {
	Job     Name
	Backlog int64
	// Waiting is the longest time for which an instance has had work and made no progress.
	Waiting time.Duration
	Stalled []Stall
}

// Stall is an instance that breaks the rule.
type Stall struct {
	Scope   Scope
	Backlog int64
	Waiting time.Duration
}

// Observe reads the source, and returns a Status for each job that it reports, in the order of All. now must be monotonic.
func (w *Watcher) Observe(now time.Time, source Source) []Status {
	working := map[instance]lastProgress{}
	statuses := make([]Status, len(All))
	source(func(s Sample) {
		status := &statuses[slices.Index(All, s.Job)]
		status.Job = s.Job
		status.Backlog += s.Backlog
		if s.Backlog <= 0 && !s.Periodic {
			return
		}
		id := instance{s.Job, s.Scope}
		last, ok := w.working[id]
		if !ok || last.value != s.Progress {
			last = lastProgress{s.Progress, now}
		}
		working[id] = last
		waiting := now.Sub(last.at)
		status.Waiting = max(status.Waiting, waiting)
		if waiting-Timeout > s.Delay {
			status.Stalled = append(status.Stalled, Stall{s.Scope, s.Backlog, waiting})
		}
	})
	w.working = working
	return slices.DeleteFunc(statuses, func(s Status) bool { return s.Job == "" })
}
