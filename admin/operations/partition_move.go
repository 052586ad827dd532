package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/controller/balance"
)

// MovePartitionsOptions select the partitions to reassign, and their target brokers.
type MovePartitionsOptions struct {
	MoveOptions
	Partitions []PartitionSelection
	// To lists the target brokers. The first leads the first of the partitions, the second the next one, and so on.
	To     []int32
	Cancel bool // cancel the moves in progress; excludes To
}

// MovePartitions reassigns partitions and waits until the new replicas are in sync (AlterPartitionReassignments, key 45).
func MovePartitions(ctx context.Context, t Target, o MovePartitionsOptions) (MoveList, error) {
	if o.Cancel == (len(o.To) > 0) {
		return nil, Usagef("specify the target brokers with --to, or --cancel")
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	short, cancel := context.WithTimeout(Fresh(ctx), t.timeout())
	defer cancel()
	partitions, err := partitionsOf(short, admin, o.Partitions)
	if err != nil {
		return nil, prefixed("move partitions", err)
	}
	c, err := placement(short, admin, client)
	if err != nil {
		return nil, err
	}
	if o.DryRun { // otherwise the controller checks
		err = checkTargets(c, o.To)
	}
	if err != nil {
		return nil, fmt.Errorf("move partitions: %w", err)
	}
	now := map[topicPartition]balance.Partition{}
	for _, p := range c.Partitions {
		now[topicPartition{p.Topic, p.Number}] = p
	}
	var list MoveList
	for i, id := range partitions {
		p := now[id]
		m := PartitionMove{Topic: id.topic, Partition: id.partition, From: p.Replicas, Result: movePlanned}
		if o.Cancel {
			if p.Moving {
				list = append(list, m)
			}
			continue
		}
		first := i % len(o.To)
		m.To = slices.Concat(o.To[first:], o.To[:first])
		for _, b := range m.To {
			if !slices.Contains(m.From, b) {
				m.Bytes += p.Bytes
			}
		}
		if !slices.Equal(m.From, m.To) {
			list = append(list, m)
		}
	}
	switch {
	case o.DryRun:
		return list, nil
	case o.Cancel:
		return cancelMoves(short, admin, list)
	}
	run := reassigner{o: o.MoveOptions, admin: admin, client: client, timeout: t.timeout(), list: list}
	return list, run.run(ctx)
}

// checkTargets rejects the targets that the controller would. Before 4.0, Kafka shows a fenced broker only as the holder of replicas.
func checkTargets(c balance.Cluster, targets []int32) error {
	for i, id := range targets {
		if slices.Contains(targets[:i], id) {
			return fmt.Errorf("--to has broker %d twice", id)
		}
		listed := slices.ContainsFunc(c.Brokers, func(b balance.Broker) bool { return b.ID == id })
		if !listed && !slices.ContainsFunc(c.Partitions, func(p balance.Partition) bool { return slices.Contains(p.Replicas, id) }) {
			return fmt.Errorf("the cluster has no broker %d; `streambus cluster describe` lists the brokers", id)
		}
	}
	return nil
}

// cancelMoves cancels reassignments, which removes the replicas that they were adding.
func cancelMoves(ctx context.Context, admin *kadm.Client, list MoveList) (MoveList, error) {
	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range list {
		req.CancelAssign(m.Topic, m.Partition)
	}
	responses, err := admin.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("cancel moves: %w", err)
	}
	var errs []error
	for i := range list {
		list[i].Result = "cancelled"
		a, ok := responses[list[i].Topic][list[i].Partition]
		if !ok {
			a.Err = orMissing(nil)
		}
		if err := withMessage(a.Err, a.ErrMessage); err != nil {
			list[i].Result = oneLine(err.Error())
			errs = append(errs, fmt.Errorf("cancel the move of %s:%d: %w", list[i].Topic, list[i].Partition, err))
		}
	}
	return list, errors.Join(errs...)
}
