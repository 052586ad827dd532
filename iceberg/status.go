package iceberg

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/health/jobs"
)

const statusTimeout = 5 * time.Second

type statusRequest struct {
	Topics     []string `json:"topics"`
	Partitions bool     `json:"partitions,omitempty"`
}

func byTopic(a, b icebergstatus.Topic) int { return cmp.Compare(a.Topic, b.Topic) }

// LocalStatus returns the status of the topics that this broker commits, without their partitions.
func (s *Service) LocalStatus() []icebergstatus.Topic {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []icebergstatus.Topic
	for _, c := range s.committers {
		list = append(list, c.currentStatus(false))
	}
	slices.SortFunc(list, byTopic)
	return list
}

// ReportJobs is the service's jobs.Source. The backlog is in offsets. A round and its maintenance may take roundTimeout.
func (s *Service) ReportJobs(report func(jobs.Sample)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.committers {
		if c.queued.Load() { // a round that hangs is reported for its own table
			c.meter.Advance()
		}
		t, status := c.topic.Load(), c.status.Load()
		report(c.meter.Sample(jobs.Sample{
			Job: jobs.Iceberg, Scope: jobs.Scope{Topic: t.Name, Partition: jobs.AllPartitions}, Backlog: status.Lag,
			Delay: t.config.CommitInterval + roundTimeout,
			Queue: jobs.Queue{Done: status.committed, Waiting: status.Lag, Due: status.Lag, Grace: t.config.CommitInterval},
		}))
	}
}

func (s *Service) statusOf(req statusRequest) (list []icebergstatus.Topic) {
	image := s.o.Image()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range req.Topics {
		if t, ok := image.Topic(name); ok && s.committers[t.ID] != nil {
			list = append(list, s.committers[t.ID].currentStatus(req.Partitions))
		}
	}
	return list
}

// Status requests the status of the named topics from their committers, with that of each partition if partitions is set. The result is
// sorted by topic, and omits topics without a table.
func (s *Service) Status(ctx context.Context, topics []string, partitions bool) []icebergstatus.Topic {
	image := s.o.Image()
	statuses := map[string]icebergstatus.Topic{}
	byCommitter := map[int32][]string{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		t, ok := s.topicNamed(image, name)
		if !ok {
			continue
		}
		status := t.status(icebergstatus.Starting) // if the committer's metadata lags
		if status.Committer == controller.NoLeader {
			status.State = icebergstatus.Unknown
			status.Error = "no partition has a leader"
		} else {
			byCommitter[status.Committer] = append(byCommitter[status.Committer], name)
		}
		statuses[name] = status
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for broker, names := range byCommitter {
		wg.Go(func() {
			resp, err := s.callForStatus(ctx, broker, statusRequest{names, partitions})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				for _, name := range names {
					status := statuses[name]
					status.State = icebergstatus.Unknown
					status.Error = fmt.Sprintf("broker %d did not respond: %v", broker, err)
					statuses[name] = status
				}
				return
			}
			for _, status := range resp.Status {
				statuses[status.Topic] = status
			}
		})
	}
	wg.Wait()
	return slices.SortedFunc(maps.Values(statuses), byTopic)
}

func (s *Service) callForStatus(ctx context.Context, broker int32, req statusRequest) (response, error) {
	if err := s.limits.statusCalls.acquire(ctx); err != nil {
		return response{}, err
	}
	defer s.limits.statusCalls.release()
	return s.call(ctx, broker, request{Status: &req})
}

func (t *topic) status(state icebergstatus.State) icebergstatus.Topic {
	return icebergstatus.Topic{
		Topic: t.Name, Mode: string(t.config.Mode), State: state, Committer: committerOf(t.Topic), CommitIntervalMs: t.config.CommitInterval.Milliseconds(),
		ParentLocation: t.parentLocation,
	}
}
