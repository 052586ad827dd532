package link

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// ReportJobs is the service's jobs.Source. It reports the sync tasks of each link, and the mirrors that this node leads, whose backlog
// is in offsets. A mirror always has work, because only a fetch shows whether the source has new records. The mirrors share the link's
// bandwidth, and one may wait while others catch up, so the link has one queue.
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
		queue := jobs.Queue{Done: r.copier.offsets.Load()}
		s.node().ForEachLed(mirrorsOf(image, l.Name), func(_ *controller.Topic, at topicPartition, led partition.Mirror) {
			sample := jobs.Sample{Job: jobs.Link, Scope: jobs.Scope{Link: l.Name, Topic: at.Topic, Partition: at.Partition}, Periodic: true}
			r.copier.completeSample(led.P.ID(), led, &sample)
			report(sample)
			queue.Waiting += sample.Backlog
		})
		queue.Due = queue.Waiting
		report(jobs.Sample{Job: jobs.Link, Scope: jobs.Scope{Link: l.Name}, Queue: queue})
	}
}

// responsesToJoin is how many responses may arrive after the assignment of a mirror before its fetcher requests it.
const responsesToJoin = 2

// completeSample does not consult the log, whose lock may be held during I/O.
func (c *copier) completeSample(id kafkaproto.TopicPartition, led partition.Mirror, sample *jobs.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.mirrors[id]
	if m == nil || m.Mirror != led {
		return
	}
	if m.verifying { // which reads the whole log, with a timeout for each request
		sample.Periodic = false
		return
	}
	sample.Backlog = max(int64(m.sourceEnd-m.copiedEnd), 0)
	sample.Progress = int64(m.copiedEnd)
	switch f := m.fetcher; {
	case m.caughtUp: // responses omit it while nothing changes
		sample.Progress += f.responses
	case f != nil && f.responses > m.assignedAt+responsesToJoin:
		// A full response has records of few mirrors, so on a slow or limited link the others wait long for their turn. One that fails
		// leaves its fetcher at once.
		sample.Progress += f.received
	}
}
