package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FindHangingOptions specify where to look for hanging transactions, and their minimum age.
type FindHangingOptions struct {
	Partitions []PartitionSelection // empty: all partitions
	Broker     int32                // only partitions that have a replica on this broker; -1: all
	MaxTimeout time.Duration        // the brokers' transaction.max.timeout.ms, after which every transaction has ended
}

// HangingTransaction is a transaction that is open in a partition, and that no coordinator will end.
type HangingTransaction struct {
	PartitionProducer
	TransactionalID string `json:"transactionalId,omitempty"` // of the producer; empty: no coordinator knows it
	DurationMs      int64  `json:"durationMs"`                // since its last record, by this machine's clock
}

// HangingTransactions are sorted by topic, partition and producer id.
type HangingTransactions []HangingTransaction

// FindHangingTransactions finds transactions that block read_committed consumers indefinitely. It compares the partitions' open
// transactions (DescribeProducers, key 61) with the coordinators' state (ListTransactions, key 66, and DescribeTransactions, key 65). If
// some partitions can't be searched, it returns what it found in the others and an error that joins the reasons.
func FindHangingTransactions(ctx context.Context, t Target, o FindHangingOptions) (HangingTransactions, error) {
	if o.MaxTimeout < 0 {
		return nil, Usagef("the transaction timeout %v is negative", o.MaxTimeout)
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	partitions, missing := o.partitions(ctx, admin)
	if len(partitions) == 0 && missing != nil {
		return nil, missing
	}
	open, unknown := openLongerThan(ctx, admin, partitions, o.MaxTimeout)
	hanging, err := withoutCoordinator(ctx, client, open)
	if err != nil {
		return nil, err
	}
	hanging, err = stillOpen(ctx, admin, hanging)
	return hanging, errors.Join(missing, unknown, err)
}

// partitions lists where to search.
func (o FindHangingOptions) partitions(ctx context.Context, admin *kadm.Client) ([]topicPartition, error) {
	selections := o.Partitions
	topics, err := admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	if len(selections) == 0 {
		for _, name := range topics.Names() {
			selections = append(selections, PartitionSelection{Topic: name})
		}
	}
	partitions, err := selectPartitions(topics, selections)
	return slices.DeleteFunc(partitions, func(p topicPartition) bool {
		return o.Broker >= 0 && !slices.Contains(topics[p.topic].Partitions[p.partition].Replicas, o.Broker)
	}), err
}

// maxDescribedPartitions limits the partitions in one DescribeProducers request, so that no broker has to describe all of them at once.
const maxDescribedPartitions = 500

// openLongerThan lists the producers with an open transaction whose last record is older than a duration.
func openLongerThan(ctx context.Context, admin *kadm.Client, partitions []topicPartition, longest time.Duration) (PartitionProducers, error) {
	var open PartitionProducers
	var errs []error
	for chunk := range slices.Chunk(partitions, maxDescribedPartitions) {
		producers, err := describeProducers(ctx, admin, chunk)
		errs = append(errs, err)
		for _, p := range producers {
			if p.TxnStart != nil && time.Since(p.LastTimestamp) > longest {
				open = append(open, p)
			}
		}
	}
	return open, errors.Join(errs...)
}

// withoutCoordinator returns the open transactions that no coordinator will end: it doesn't know the producer, or its transaction doesn't
// have the partition. It fails if any coordinator does not respond, because the result would be inconclusive.
func withoutCoordinator(ctx context.Context, client *kgo.Client, open PartitionProducers) (HangingTransactions, error) {
	hanging := HangingTransactions{}
	if len(open) == 0 {
		return hanging, nil
	}
	req := kmsg.NewPtrListTransactionsRequest()
	for _, p := range open {
		req.ProducerIDFilters = append(req.ProducerIDFilters, p.ProducerID)
	}
	listed, err := listTransactions(ctx, client, req)
	if err != nil {
		return nil, err
	}
	ids := map[int64]string{}
	names := []string{}
	for _, s := range listed {
		ids[s.ProducerID], names = s.TransactionalID, append(names, s.TransactionalID)
	}
	found, failed := describeTransactions(ctx, client, names)
	for _, p := range open {
		id := ids[p.ProducerID]
		if err := failed[id]; err != nil && !errors.Is(err, kerr.TransactionalIDNotFound) {
			return nil, fmt.Errorf("describe transaction %s: %w", id, err)
		}
		if d, ok := found[id]; !ok || !d.has(p.Topic, p.Partition) {
			hanging = append(hanging, HangingTransaction{p, id, time.Since(p.LastTimestamp).Milliseconds()})
		}
	}
	return hanging, nil
}

// stillOpen describes the producers again. A transaction that ended between the first DescribeProducers request and the query to its
// coordinator is not hanging.
func stillOpen(ctx context.Context, admin *kadm.Client, hanging HangingTransactions) (HangingTransactions, error) {
	var partitions []topicPartition
	for _, h := range hanging {
		partitions = append(partitions, topicPartition{h.Topic, h.Partition})
	}
	if len(partitions) == 0 {
		return hanging, nil
	}
	now, err := describeProducers(ctx, admin, slices.Compact(partitions))
	return slices.DeleteFunc(hanging, func(h HangingTransaction) bool {
		return !slices.ContainsFunc(now, func(p PartitionProducer) bool {
			return p.Topic == h.Topic && p.Partition == h.Partition && p.ProducerID == h.ProducerID && p.TxnStart != nil && *p.TxnStart == *h.TxnStart
		})
	}), err
}
