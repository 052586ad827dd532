package monitor

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/pause"
)

// jobWatch samples the node's background jobs.
type jobWatch struct {
	mu      sync.Mutex
	watcher jobs.Watcher
	last    atomic.Pointer[[]jobs.Status]
}

func (w *jobWatch) sample(s *Sources) []jobs.Status {
	if s.Jobs == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	statuses := w.watcher.Observe(pause.RunningTime(s.Env.Clock), s.Jobs)
	w.last.Store(&statuses)
	return statuses
}

// Jobs returns the latest sample of the background jobs. It never blocks.
func (l *Local) Jobs() []jobs.Status {
	if last := l.jobs.last.Load(); last != nil {
		return *last
	}
	return nil
}

func stalledJobs(statuses []jobs.Status) (stalled []health.StalledJob) {
	for _, status := range statuses {
		for _, stall := range status.Stalled {
			stalled = append(stalled, health.StalledJob{Job: string(status.Job), Object: objectOf(stall.Scope), Waiting: stall.Waiting})
		}
	}
	return stalled
}

func laggingJobs(statuses []jobs.Status) (lagging []health.LaggingJob) {
	for _, status := range statuses {
		for _, lag := range status.Behind {
			lagging = append(lagging, health.LaggingJob{Job: string(status.Job), Object: objectOf(lag.Scope), Age: lag.Age})
		}
	}
	return lagging
}

func objectOf(scope jobs.Scope) health.Object {
	o := health.Object{Detail: scope.Task}
	switch {
	case scope.Topic != "" && scope.Partition != jobs.AllPartitions:
		o.Kind = health.KindPartition
		o.Name = scope.Topic
		o.Partition = &scope.Partition
	case scope.Topic != "":
		o.Kind = health.KindTopic
		o.Name = scope.Topic
	case scope.Link != "":
		o.Kind = health.KindLink
		o.Name = scope.Link
	case scope.Directory != "":
		o.Kind = health.KindDirectory
		o.Name = scope.Directory
		if absolute, err := filepath.Abs(scope.Directory); err == nil {
			o.Name = absolute
		}
	}
	return o
}
