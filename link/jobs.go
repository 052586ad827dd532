package link

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/jobs"
	"github.com/streambus/streambus/partition"
)

// ReportJobs is the service's jobs.Source. It reports the sync tasks of each link, and the mirrors that this node leads, whose backlog
// is in offsets. A mirror always has work, because only a fetch shows whether the source has new records.
func (s *Service) ReportJobs(report func(jobs.Sample)) {
	image := s.Quorum.Image()
	for _, l := range image.Links() {
		r := s.runningFor(l)
		if r == nil {
			report(jobs.Sample{Job: jobs.Link, Scope: jobs.Scope{Link: l.Name, Task: "start"}, Periodic: true})
			continue
		}
		for task, meter := range r.tasks {
			report(meter.Sample(jobs.Sample{Job: jobs.Link, Scope: jobs.Scope{Link: l.Name, Task: task}, Delay: requestTimeout}))
		}
		if l.State != controller.LinkFollowing {
			continue
		}
		s.forEachLedPartition(mirrorsOf(image, l.Name), func(_ *controller.Topic, at topicPartition, led partition.Mirror) {
			sample := jobs.Sample{Job: jobs.Link, Scope: jobs.Scope{Link: l.Name, Topic: at.Topic, Partition: at.Partition}, Periodic: true}
			r.copier.completeSample(led, &sample)
			report(sample)
		})
	}
}

func (c *copier) completeSample(led partition.Mirror, sample *jobs.Sample) {
	ends, err := led.Ends()
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.mirrors[led.P.ID()]
	if err != nil || m == nil || m.Mirror != led {
		return
	}
	sample.Backlog = max(int64(m.sourceEnd-ends.Next), 0)
	sample.Progress = int64(ends.Next)
	if m.caughtUp { // responses omit it while nothing changes
		sample.Progress += m.fetcher.responses
	}
	sample.Periodic = !m.verifying // which reads the whole log, with a timeout for each request
	if m.verifying {
		sample.Backlog = 0
	}
}
