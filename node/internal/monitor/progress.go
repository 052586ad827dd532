package monitor

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
)

const sampleInterval = 15 * time.Second

// progress detects offsets that should advance and don't: the log end of an out-of-sync follower, and a leader's last stable offset below
// the high watermark. It uses this node's clock, because producers choose record timestamps.
type progress struct {
	mu      sync.Mutex
	waiting map[kafkaproto.TopicPartition]position
}

type position struct {
	offset  kafkaproto.Offset
	leading bool
	since   time.Time
}

// catchingUp reports whether a broker has a replica outside the ISR, and a leader to fetch from.
func catchingUp(p *controller.Partition, broker int32) bool {
	return p.Leader != controller.NoLeader && slices.Contains(p.Replicas, broker) && !slices.Contains(p.ISR, broker)
}

// sample records the current offsets and returns those that have not moved for too long.
func (pr *progress) sample(s *Sources) (stalled, hanging []health.PartitionIssue) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	now := pause.RunningTime(s.Env.Clock)
	maxLag := s.Config.Duration("replica.lag.time.max.ms")
	maxTransaction := s.Config.Duration("transaction.max.timeout.ms")
	maxTransaction += min(maxTransaction, time.Minute) // time for the coordinator to abort it
	waiting := map[kafkaproto.TopicPartition]position{}
	slow := controller.SlowReplicas{Image: s.Image()}
	for t := range slow.Image.Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			at, ok := s.waitingAt(id, p)
			if !ok || !at.leading && slices.Contains(slow.Of(t.ID, p), s.NodeID) { // a slow replica stays out although it has all records
				continue
			}
			at.since = now
			if old, ok := pr.waiting[id]; ok && old.offset == at.offset && old.leading == at.leading {
				at = old
			}
			waiting[id] = at
			issue := health.PartitionIssue{Topic: t.Name, Partition: int32(p.ID)}
			switch age := now.Sub(at.since); {
			case at.leading && age > maxTransaction:
				issue.Detail = fmt.Sprintf("open at offset %d for at least %s", at.offset, age.Round(time.Second))
				hanging = append(hanging, issue)
			case !at.leading && age/2 > maxLag:
				issue.Detail = fmt.Sprintf("no progress for %s; the leader is broker %d", age.Round(time.Second), p.Leader)
				stalled = append(stalled, issue)
			}
		}
	}
	pr.waiting = waiting
	return stalled, hanging
}

// waitingAt returns the offset of this node's replica that is expected to advance, if there is one.
func (s *Sources) waitingAt(id kafkaproto.TopicPartition, p *controller.Partition) (position, bool) {
	leading := p.Leader == s.NodeID
	if !leading && !catchingUp(p, s.NodeID) {
		return position{}, false
	}
	replica, err := s.Partitions.Partition(id)
	if err != nil {
		return position{offset: kafkaproto.NoOffset}, !leading
	}
	status := replica.Status()
	if leading {
		return position{offset: status.LastStable, leading: true}, status.Leading && status.LastStable < status.HighWatermark
	}
	return position{offset: status.End}, true
}
