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
	queues  map[instance]*queueHistory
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
	// Age is that of the oldest due work in any Queue.
	Age    time.Duration
	Behind []Lag
}

// Lag is an instance that falls behind.
type Lag struct {
	Scope Scope
	Age   time.Duration
}

// Stall is an instance that makes no progress.
type Stall struct {
	Scope   Scope
	Backlog int64
	Waiting time.Duration
}

// Observe reads the source, and returns a Status for each job that it reports, in the order of All. now must be monotonic.
func (w *Watcher) Observe(now time.Time, source Source) []Status {
	working := map[instance]lastProgress{}
	queues := map[instance]*queueHistory{}
	statuses := make([]Status, len(All))
	source(func(s Sample) {
		status := &statuses[slices.Index(All, s.Job)]
		status.Job = s.Job
		status.Backlog += s.Backlog
		id := instance{s.Job, s.Scope}
		if s.Queue.Due > 0 {
			queues[id] = w.observeQueue(now, id, s.Queue, status)
		}
		if s.Backlog <= 0 && !s.Periodic {
			return
		}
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
	w.queues = queues
	return slices.DeleteFunc(statuses, func(s Status) bool { return s.Job == "" })
}

func (w *Watcher) observeQueue(now time.Time, id instance, q Queue, status *Status) *queueHistory {
	h := w.queues[id]
	if h == nil {
		h = &queueHistory{}
	}
	age := h.observe(now, q)
	status.Age = max(status.Age, age)
	if h.behind {
		status.Behind = append(status.Behind, Lag{id.scope, age})
	}
	return h
}
