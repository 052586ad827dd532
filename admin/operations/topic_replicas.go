package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller/balance"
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

// confirmReplicas assigns partition 0 the replicas that it has. That keeps a topic that was created without a replication factor from growing.
func confirmReplicas(ctx context.Context, client *kgo.Client, topic string, replicas []int32) error {
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, 0, replicas)
	responses, err := kadm.NewClient(client).AlterPartitionAssignments(ctx, req)
	return errors.Join(err, responses.Error())
}
