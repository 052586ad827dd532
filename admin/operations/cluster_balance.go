package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/controller/balance"
)

// Balance reassigns replicas so that they are spread evenly, a partition's replicas are on different racks where possible, and drained
// brokers are empty. It executes one plan, then elects the preferred leaders. The error names the replicas that should move but cannot.
func Balance(ctx context.Context, t Target, o MoveOptions) (MoveList, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	short, cancel := context.WithTimeout(Fresh(ctx), t.timeout())
	defer cancel()
	c, err := placement(short, admin, client)
	if err != nil {
		return nil, prefixed("balance the cluster", err)
	}
	plan, stuck := balance.Plan(c, balance.Even)
	var errs []error
	for _, s := range stuck {
		errs = append(errs, fmt.Errorf("%s:%d stays on broker %d: %s", s.Topic, s.Partition, s.Broker, s.Reason))
	}
	list := moveList(plan)
	if !o.DryRun {
		run := reassigner{o: o, admin: admin, client: client, timeout: t.timeout(), list: list}
		errs = append(errs, run.run(ctx))
	}
	if ctx.Err() != nil {
		return list, errors.Join(errs...)
	}
	ctx, cancel = context.WithTimeout(Fresh(ctx), t.timeout())
	defer cancel()
	elections, err := planPreferredLeaders(ctx, admin, c.Brokers)
	if err == nil && !o.DryRun {
		err = electPreferredLeaders(ctx, admin, elections)
	}
	moved := map[topicPartition]bool{}
	for _, m := range list {
		moved[topicPartition{m.Topic, m.Partition}] = true
	}
	elections = slices.DeleteFunc(elections, func(m PartitionMove) bool { return moved[topicPartition{m.Topic, m.Partition}] })
	return append(list, elections...), errors.Join(append(errs, err)...)
}

// planPreferredLeaders lists the partitions whose first replica could lead but does not. A plan only evens out the first replicas.
func planPreferredLeaders(ctx context.Context, admin *kadm.Client, brokers []balance.Broker) (MoveList, error) {
	topics, err := admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	mayLead := map[int32]bool{}
	for _, b := range brokers {
		mayLead[b.ID] = !b.Down && !b.Drained && !b.NoLeaders
	}
	var list MoveList
	for _, topic := range topics.Sorted() {
		for _, p := range topic.Partitions.Sorted() {
			if len(p.Replicas) == 0 || p.Leader == p.Replicas[0] || !mayLead[p.Replicas[0]] || !slices.Contains(p.ISR, p.Replicas[0]) {
				continue
			}
			reason := fmt.Sprintf("preferred leader election: broker %d replaces %d", p.Replicas[0], p.Leader)
			list = append(list, PartitionMove{p.Topic, p.Partition, p.Replicas, p.Replicas, 0, reason, movePlanned})
		}
	}
	return list, nil
}

// electionsPerRequest is below the controller's limit on the changes of one request.
const electionsPerRequest = 1000

// electPreferredLeaders runs the elections and fills in their results.
func electPreferredLeaders(ctx context.Context, admin *kadm.Client, list MoveList) error {
	var errs []error
	for batch := range slices.Chunk(list, electionsPerRequest) {
		set := kadm.TopicsSet{}
		for _, m := range batch {
			set.Add(m.Topic, m.Partition)
		}
		results, err := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
		if err != nil {
			return fmt.Errorf("elect preferred leaders: %w", err)
		}
		for i, m := range batch {
			result, ok := results[m.Topic][m.Partition]
			if !ok {
				result.Err = orMissing(nil)
			}
			batch[i].Result = moveDone
			if result.Err != nil && !errors.Is(result.Err, kerr.ElectionNotNeeded) {
				batch[i].Result = oneLine(result.Err.Error())
				errs = append(errs, fmt.Errorf("elect the leader of %s:%d: %w", m.Topic, m.Partition, result.Err))
			}
		}
	}
	return errors.Join(errs...)
}
