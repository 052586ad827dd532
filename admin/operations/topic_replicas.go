package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/topicreplicas"
)

// planReplicationFactor returns the reassignments that give a topic a replication factor. They include those already in progress, so
// that a repeated command waits for them.
func planReplicationFactor(ctx context.Context, client *kgo.Client, topic string, factor int) (MoveList, error) {
	c, err := placement(Fresh(ctx), kadm.NewClient(client), client)
	if err != nil {
		return nil, err
	}
	plan, err := balance.ReplicationFactor(c, topic, factor)
	if err != nil {
		return nil, err
	}
	list := moveList(plan)
	for _, p := range c.Partitions {
		switch {
		case p.Topic != topic || len(p.Replicas) == factor && !p.Moving:
		case p.Leaderless:
			return nil, fmt.Errorf("cannot change the replication factor: partition %d has no leader", p.Number)
		case len(p.Replicas) == factor:
			list = append(list, PartitionMove{topic, p.Number, p.Replicas, slices.Clone(p.Replicas), 0, "reassignment in progress", movePlanned})
		}
	}
	return list, nil
}

// endGrowth makes a topic that was created without a replication factor keep the one that plan has given it.
func endGrowth(ctx context.Context, client *kgo.Client, plan *AlteredTopicAndReplicas) error {
	err := extension.EndGrowth.Do(ctx, client, topicreplicas.EndGrowth{Topic: plan.Name}, &struct{}{})
	// Fallback for release 0.10.0: its controller rejects the command that a newer broker sends.
	if !errors.Is(err, extension.EndGrowth.ErrUnsupported) && !errors.Is(err, kerr.UnsupportedVersion) {
		return err
	}
	if len(plan.Moves) > 0 {
		return nil
	}
	// Fallback for release 0.10.0: it ends the growth at any reassignment that does not move a replica. Apache Kafka ignores this one.
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(plan.Name, 0, plan.firstReplicas)
	responses, err := kadm.NewClient(client).AlterPartitionAssignments(ctx, req)
	return errors.Join(err, responses.Error())
}

// describeReplication returns the topics by name. It returns none for a cluster that lacks the call, in which Kafka's rules apply.
func describeReplication(ctx context.Context, to kmsg.Requestor) (map[string]topicreplicas.Topic, error) {
	var d topicreplicas.Description
	err := extension.DescribeReplication.Do(ctx, to, struct{}{}, &d)
	if err != nil && !errors.Is(err, extension.DescribeReplication.ErrUnsupported) {
		return nil, fmt.Errorf("describe replication: %w", err)
	}
	topics := make(map[string]topicreplicas.Topic, len(d.Topics))
	for _, t := range d.Topics {
		topics[t.Name] = t
	}
	return topics, nil
}
