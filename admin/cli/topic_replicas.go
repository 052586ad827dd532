package cli

import (
	"context"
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
