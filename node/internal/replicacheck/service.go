// Package replicacheck verifies that the replicas of a partition hold the same committed records, for `streambus
// cluster verify` and in the background. One broker, normally the leader, drives the check of a partition (check.go,
// which is the place to start) and queries every replica (replica.go). Subpackage compare makes all decisions. A repair
// never copies records itself: the replica truncates its log and fetches them again.
package replicacheck

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Options are the parts of a broker that the check uses. All are required.
type Options struct {
	Env         env.Env
	Config      *config.Config
	Logger      *slog.Logger
	NodeID      int32
	MemoryBytes int64 // the node's budget
	Image       func() *controller.Image
	Partitions  *partition.Manager
	Broker      func(id int32, lane int) kmsg.Requestor
	Retrying    func(operation string, err error, attrs ...any)
}

// Service is one broker's part of the check.
type Service struct {
	o     Options
	ctx   context.Context
	state *state

	meter     jobs.Meter   // of the background checks
	unchecked atomic.Int64 // partitions that their run has not reached

	commandSlot fifolock.Mutex // commands check one partition at a time, which bounds their memory
	running     sync.WaitGroup
	mu          sync.Mutex
	jobs        map[jobID]*job
}

// New returns a Service that works until ctx ends. The caller must pass every metadata image to Apply, and call Run.
func New(ctx context.Context, o Options) *Service {
	var dirs []string
	for _, d := range o.Partitions.Dirs() {
		if d.Failed() == nil {
			dirs = append(dirs, d.Path)
		}
	}
	return &Service{o: o, ctx: ctx, state: loadState(o.Env.FS, dirs, o.Logger), jobs: map[jobID]*job{}}
}

// Run performs the background checks and stores the state. It returns when the context has ended and all checks have stopped.
func (s *Service) Run() {
	s.running.Go(s.runBackground)
	for s.ctx.Err() == nil {
		timer := s.o.Env.Clock.NewTimer(saveInterval)
		select {
		case <-s.state.changed:
		case <-timer.C():
		case <-s.ctx.Done():
		}
		timer.Stop()
		if err := s.state.save(s.o.Image()); err != nil {
			s.o.Retrying("replica_check_state", err)
			env.Sleep(s.ctx, s.o.Env.Clock, waitTimeout)
		}
	}
	s.mu.Lock() // after this lock, startJob sees that the context has ended
	clear(s.jobs)
	s.mu.Unlock()
	s.running.Wait()
}

// maxSuspects lets a check use about 2% of the node's memory budget.
func (s *Service) maxSuspects() int {
	const bytesPerSuspect = 64
	return int(min(s.o.MemoryBytes/50/bytesPerSuspect, 4<<20))
}

// Apply updates the state for a new metadata image.
func (s *Service) Apply(image *controller.Image, c controller.Changes) {
	s.noteCompacted(image, c)
	removed := func(f finding) bool {
		p, ok := image.Partition(f.id())
		return !ok || !slices.Contains(p.Replicas, s.o.NodeID)
	}
	if slices.ContainsFunc(s.state.findings(), removed) {
		s.state.update(func(d *stored) { d.Findings = slices.DeleteFunc(slices.Clone(d.Findings), removed) })
	}
}

// noteCompacted remembers which topics are compacted. Their replicas may differ physically forever, even after
// cleanup.policy changes back, and neither the metadata nor a copied log keeps that history.
func (s *Service) noteCompacted(image *controller.Image, c controller.Changes) {
	note := func(t *controller.Topic, exists bool) {
		if !exists || s.state.wasCompacted(t.ID) {
			return
		}
		overrides := map[string]string{}
		if policy, ok := image.Config(controller.TopicConfig, t.Name)["cleanup.policy"]; ok {
			overrides["cleanup.policy"] = policy
		}
		if settings, err := s.o.Config.Topic(overrides); err == nil && settings.CleanupCompact {
			s.state.update(func(d *stored) { d.Compacted[t.ID.String()] = true })
		}
	}
	if c.ConfigsOf(controller.BrokerConfig) {
		for t := range image.Topics() {
			note(t, true)
		}
		return
	}
	for _, id := range c.Topics {
		note(image.TopicByID(id))
	}
	for _, r := range c.Configs {
		if r.Kind == controller.TopicConfig {
			note(image.Topic(r.Name))
		}
	}
}

// setFinding stores the result of a conclusive check. detail is empty if the replicas agree.
func (s *Service) setFinding(id kafkaproto.TopicPartition, detail string) {
	p, ok := s.o.Image().Partition(id)
	if !ok {
		return
	}
	if len(p.Replicas) > 1 {
		s.state.noteCompared(id, s.o.Env.Clock.Now())
	}
	same := func(f finding) bool { return f.id() == id }
	if detail == "" && !slices.ContainsFunc(s.state.findings(), same) {
		return
	}
	s.state.update(func(d *stored) {
		d.Findings = slices.DeleteFunc(slices.Clone(d.Findings), same)
		if detail != "" {
			d.Findings = append(d.Findings, finding{id.Topic, id.Partition, detail})
		}
	})
}

// Findings returns the partitions of this broker whose last conclusive check found a difference.
func (s *Service) Findings() (issues []health.PartitionIssue) {
	for _, f := range s.state.findings() {
		issues = append(issues, health.PartitionIssue{Topic: s.topicName(f.id()), Partition: int32(f.Partition), Detail: f.Detail})
	}
	return issues
}

// Compared sums up the comparisons of the replicated partitions that this broker leads, including those by earlier leaders.
func (s *Service) Compared() *health.ComparedPartitions {
	var all health.ComparedPartitions
	for t := range s.o.Image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader != s.o.NodeID || len(p.Replicas) < 2 {
				continue
			}
			if at, ok := s.state.lastCompared(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}); ok {
				all.Add(health.ComparedPartitions{Count: 1, Oldest: at, Newest: at})
			}
		}
	}
	return &all
}

func (s *Service) topicName(id kafkaproto.TopicPartition) string {
	if t, ok := s.o.Image().TopicByID(id.Topic); ok {
		return t.Name
	}
	return id.Topic.String()
}
