package replicacheck

// This file serves `streambus cluster verify`. A check can take hours, so it runs as a job that the command polls.

import (
	"context"
	"encoding/json"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	pollWait = 500 * time.Millisecond // how long a request waits for its job
	// jobTimeout ends a job that is no longer polled.
	jobTimeout = 15 * time.Second
	maxJobs    = 64
)

type jobID consistency.Request

type job struct {
	end    func()
	expiry env.Timer
	done   chan struct{}
	result consistency.Result
}

// ServeCommand handles extension.Verify. authorize checks an ACL on the cluster, and mayDescribe one on a topic.
func (s *Service) ServeCommand(body []byte, authorize func(kmsg.ACLOperation) error, mayDescribe func(topic string) bool) ([]byte, error) {
	var req consistency.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed verify request: %w", err)
	}
	need := kmsg.ACLOperationDescribe
	if req.Repair {
		need = kmsg.ACLOperationAlter
	}
	if err := authorize(need); err != nil {
		return nil, err
	}
	image := s.o.Image()
	if req.Op == consistency.OpPlan && req.Topic == "" {
		return json.Marshal(s.plan(mayDescribe))
	}
	t, exists := image.Topic(req.Topic)
	switch {
	case !mayDescribe(req.Topic):
		return nil, kafkaproto.ErrTopicAuthorizationFailed.With("DESCRIBE permission on topic %q is required", req.Topic)
	case !exists:
		return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %q does not exist", req.Topic)
	case req.Op == consistency.OpPlan:
		plan := s.plan(func(name string) bool { return name == req.Topic })
		plan.Hidden = false
		return json.Marshal(plan)
	case req.Op != consistency.OpCheck:
		return nil, kafkaproto.ErrInvalidRequest.With("unknown verify operation %q", req.Op)
	case req.Partition < 0 || int(req.Partition) >= len(t.Partitions):
		return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %q has no partition %d", req.Topic, req.Partition)
	}
	result, err := s.poll(req, kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(req.Partition)})
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

func (s *Service) plan(include func(topic string) bool) (plan consistency.Plan) {
	for t := range s.o.Image().Topics() {
		if !include(t.Name) {
			plan.Hidden = true
			continue
		}
		topic := consistency.Topic{Name: t.Name}
		for _, p := range t.Partitions {
			topic.Leaders = append(topic.Leaders, p.Leader)
		}
		plan.Topics = append(plan.Topics, topic)
	}
	return plan
}

// poll returns the result of a request's job, which it starts if necessary.
func (s *Service) poll(req consistency.Request, id kafkaproto.TopicPartition) (consistency.Result, error) {
	j, err := s.startJob(req, id)
	if err != nil {
		return consistency.Result{}, err
	}
	timer := s.o.Env.Clock.NewTimer(pollWait)
	defer timer.Stop()
	select {
	case <-j.done:
		j.expiry.Stop()
		j.end()
		return j.result, nil
	case <-timer.C():
		return consistency.Result{Topic: req.Topic, Partition: req.Partition, Status: consistency.Running}, nil
	}
}

func (s *Service) startJob(req consistency.Request, id kafkaproto.TopicPartition) (*job, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[jobID(req)]
	switch {
	case s.ctx.Err() != nil:
		return nil, kafkaproto.ErrBrokerNotAvailable.With("the broker is stopping")
	case j != nil:
		j.expiry.Reset(jobTimeout)
		return j, nil
	case len(s.jobs) >= maxJobs:
		return nil, kafkaproto.ErrThrottlingQuotaExceeded.With("%d replica checks are already waiting on this broker", maxJobs)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	j = &job{done: make(chan struct{})}
	j.end = func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.jobs[jobID(req)] == j {
			delete(s.jobs, jobID(req))
		}
	}
	j.expiry = s.o.Env.Clock.AfterFunc(jobTimeout, j.end)
	s.jobs[jobID(req)] = j
	s.running.Go(func() {
		defer close(j.done)
		if s.commandSlot.LockContext(ctx) { // otherwise the check reports the interruption
			defer s.commandSlot.Unlock()
		}
		c := check{s: s, ctx: ctx, id: id}
		j.result = c.run(req)
	})
	return j, nil
}
