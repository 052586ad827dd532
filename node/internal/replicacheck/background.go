package replicacheck

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// settleTime delays the first background run after startup, and each retry of the partitions that a run could not
	// verify.
	settleTime = time.Hour
	// partitionPause limits the request rate of a run over many small partitions.
	partitionPause = 20 * time.Millisecond

	rateKey = "replica.verify.bytes.per.second"
	week    = 7 * 24 * time.Hour
)

// runBackground checks the partitions that this broker leads, once per interval. It never repairs.
func (s *Service) runBackground() {
	interval := s.o.Config.Duration("replica.verify.interval.ms")
	clock := s.o.Env.Clock
	var incomplete []kafkaproto.TopicPartition
	for s.o.Config.Int64(rateKey) > 0 && pause(s.ctx, clock, &s.meter, min(interval, settleTime)) {
		rate := backgroundRate(s.o.Config, s.ledBytes())
		started, resumeAt := s.state.lastRun()
		if resumeAt.topic != "" || clock.Now().Sub(started).Abs() >= interval {
			incomplete = s.checkAll(resumeAt, rate)
		} else {
			incomplete = s.checkLed(incomplete, rate)
		}
	}
}

// pause is env.Sleep for an intended wait of a job. The meter may be nil.
func pause(ctx context.Context, clock env.Clock, meter *jobs.Meter, d time.Duration) bool {
	if meter != nil {
		meter.Pause(d)
		defer meter.Advance()
	}
	return env.Sleep(ctx, clock, d)
}

// ReportJobs is the service's jobs.Source.
func (s *Service) ReportJobs(report func(jobs.Sample)) {
	if s.o.Config.Int64(rateKey) > 0 {
		report(s.meter.Sample(jobs.Sample{Job: jobs.ReplicaCheck, Backlog: s.unchecked.Load()}))
	}
}

// backgroundRate returns the rate for a run over the given bytes. Unless it is configured, it is high enough that the pauses take half of
// the interval, or of a week if that is longer. The other half is for reading.
func backgroundRate(c *config.Config, bytes int64) int64 {
	if c.Origin(rateKey) != config.OriginDefault {
		return c.Int64(rateKey)
	}
	return max(c.Int64(rateKey), bytes/int64(max(c.Duration("replica.verify.interval.ms"), week)/2/time.Second))
}

// ledBytes returns the size of the partitions that this broker leads.
func (s *Service) ledBytes() (bytes int64) {
	image := s.o.Image()
	for _, p := range s.o.Partitions.Partitions() {
		if state, ok := image.Partition(p.ID()); ok && state.Leader == s.o.NodeID {
			bytes += p.Size()
		}
	}
	return bytes
}

// runPosition is a partition that a background run has reached. The zero value is the start of a run.
type runPosition struct {
	topic     string
	partition kafkaproto.PartitionID
}

// remaining yields the partitions from a position on, with the topics in name order.
func remaining(image *controller.Image, from runPosition) iter.Seq2[runPosition, kafkaproto.TopicPartition] {
	return func(yield func(runPosition, kafkaproto.TopicPartition) bool) {
		for t := range image.Topics() {
			for _, p := range t.Partitions {
				done := t.Name < from.topic || t.Name == from.topic && p.ID < from.partition
				if !done && !yield(runPosition{t.Name, p.ID}, kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}) {
					return
				}
			}
		}
	}
}

// checkAll checks the partitions from resumeAt on, and returns those whose result was incomplete. It saves its position about once a
// minute, so that the run resumes after a restart, even inside a topic that takes days.
func (s *Service) checkAll(resumeAt runPosition, rate int64) (incomplete []kafkaproto.TopicPartition) {
	clock := s.o.Env.Clock
	noted := clock.Now()
	if resumeAt.topic == "" {
		noted = time.Time{}
	}
	image := s.o.Image()
	partitions := remaining(image, resumeAt)
	for range partitions {
		s.unchecked.Add(1)
	}
	for at, id := range partitions {
		s.unchecked.Add(-1)
		if now := clock.Now(); now.Sub(noted) > time.Minute {
			s.state.update(func(d *stored) {
				if d.ResumeAt == "" {
					d.RunStarted = now
				}
				d.ResumeAt = at.topic
				d.ResumePartition = at.partition
			})
			noted = now
		}
		incomplete = append(incomplete, s.checkLed([]kafkaproto.TopicPartition{id}, rate)...)
		if s.ctx.Err() != nil {
			return nil
		}
	}
	s.state.update(func(d *stored) {
		d.ResumeAt = ""
		d.ResumePartition = 0
	})
	// A deletion or a reassignment interrupts a comparison, which is no reason for a warning.
	unexplained := slices.DeleteFunc(slices.Clone(incomplete), func(id kafkaproto.TopicPartition) bool {
		before, _ := image.Partition(id)
		now, exists := s.o.Image().Partition(id)
		return !exists || !slices.Equal(now.Replicas, before.Replicas)
	})
	if len(unexplained) > 0 {
		s.o.Logger.Warn("replica check could not compare all replicas, retrying later", "partitions", len(unexplained),
			"topic", s.topicName(unexplained[0]), "partition", unexplained[0].Partition)
	}
	return incomplete
}

// checkLed checks those of the partitions that this broker leads, and returns those whose result was incomplete.
func (s *Service) checkLed(ids []kafkaproto.TopicPartition, rate int64) (incomplete []kafkaproto.TopicPartition) {
	for _, id := range ids {
		if p, ok := s.o.Image().Partition(id); !ok || p.Leader != s.o.NodeID {
			continue
		}
		if !pause(s.ctx, s.o.Env.Clock, &s.meter, partitionPause) {
			break
		}
		c := check{s: s, ctx: s.ctx, id: id, bytesPerSecond: rate, meter: &s.meter}
		if c.run(consistency.Request{}).Status == consistency.Incomplete {
			incomplete = append(incomplete, id)
		}
	}
	return incomplete
}
