package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
)

// Observe adds to a snapshot what its decision needs from the cluster. With acceptDowntime, a partition that no restart can keep
// available does not fail a restart check.
//
// One broker responds to all requests, so that no response is older than an earlier one.
func (c *Client) Observe(ctx context.Context, s *plan.Snapshot, acceptDowntime bool) error {
	broker, view, err := c.describeQuorum(ctx)
	if err != nil {
		return err
	}
	if s.NeedsPlacement() {
		if err := c.describePlacement(ctx, broker, view, !s.Queue.Planned()); err != nil {
			return err
		}
	}
	s.Cluster = view
	s.Checks = map[int32]plan.Check{}
	for _, node := range s.NodesToCheck() {
		s.Checks[node] = checkRestart(ctx, broker, node, acceptDowntime)
	}
	return nil
}

// describeQuorum asks all bootstrap servers at once, so that a dead one costs no time. It returns the first that knows the active controller.
func (c *Client) describeQuorum(ctx context.Context) (*kgo.Broker, *plan.Cluster, error) {
	type result struct {
		index int
		view  *plan.Cluster
		err   error
	}
	seeds := c.kafka.SeedBrokers()
	results := make(chan result, len(seeds))
	for i, seed := range seeds {
		go func() {
			view, err := describeQuorumBy(ctx, seed)
			results <- result{i, view, err}
		}()
	}
	errs := make([]error, len(seeds))
	for range seeds {
		r := <-results
		if r.err == nil {
			return seeds[r.index], r.view, nil
		}
		errs[r.index] = r.err
	}
	return nil, nil, fmt.Errorf("describe quorum: %w", errors.Join(errs...))
}

func describeQuorumBy(ctx context.Context, broker kmsg.Requestor) (*plan.Cluster, error) {
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, broker)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the response lacks the metadata partition")
	}
	quorum := resp.Topics[0].Partitions[0]
	if err := kafkaError(quorum.ErrorCode, quorum.ErrorMessage); err != nil {
		return nil, err
	}
	if quorum.LeaderID < 0 {
		return nil, errors.New("there is no active controller")
	}
	view := &plan.Cluster{Controller: quorum.LeaderID}
	for _, member := range quorum.CurrentVoters {
		view.Voters = append(view.Voters, member.ReplicaID)
	}
	for _, member := range quorum.Observers {
		view.Observers = append(view.Observers, member.ReplicaID)
	}
	return view, nil
}

// checkRestart leaves the verdict to the broker. To accept a downtime, it asks again without the check that has found it.
func checkRestart(ctx context.Context, broker kmsg.Requestor, node int32, acceptDowntime bool, ignore ...string) plan.Check {
	var result health.Restart
	err := extension.Health.Do(ctx, broker, health.Request{Restart: &node, Ignore: ignore}, &result)
	switch {
	case errors.Is(err, kerr.BrokerIDNotRegistered):
		return plan.Check{SafeToStop: true, Findings: "it has not joined the cluster"}
	case err != nil:
		return plan.Check{Findings: "the restart check failed: " + err.Error()}
	}
	var findings []string
	for _, f := range result.Findings {
		text := f.Check + ": " + f.Summary
		if len(f.Objects) > 0 {
			text += fmt.Sprintf(" (%s)", f.Objects[0])
		}
		if f.Check == "no_redundancy" {
			if acceptDowntime {
				check := checkRestart(ctx, broker, node, false, f.Check)
				check.Downtime = text
				return check
			}
			text += "; add replicas, or set operator.acceptDowntime"
		}
		findings = append(findings, text)
	}
	return plan.Check{CaughtUp: result.CaughtUp, SafeToStop: result.SafeToStop, Findings: strings.Join(findings, "; ")}
}
