package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TransactionDescription is the state of one transactional id.
type TransactionDescription struct {
	TransactionalID string             `json:"transactionalId"`
	State           string             `json:"state"`
	Coordinator     int32              `json:"coordinator"`
	ProducerID      int64              `json:"producerId"`
	ProducerEpoch   int16              `json:"producerEpoch"`
	TimeoutMs       int32              `json:"timeoutMs"`
	Start           *time.Time         `json:"start"`      // null: no transaction has begun
	DurationMs      *int64             `json:"durationMs"` // since then, by this machine's clock
	Topics          []TransactionTopic `json:"topics"`
}

// TransactionTopic has the partitions of one topic that take part in a transaction. While the transaction ends, those are left out whose
// leader has written the marker.
type TransactionTopic struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// TransactionDescriptions are in the order of the request.
type TransactionDescriptions []TransactionDescription

// DescribeTransactions queries the coordinators of transactional ids for their state (DescribeTransactions, key 65). If some fail, it
// returns the others and an error that joins the reasons.
func DescribeTransactions(ctx context.Context, t Target, ids []string) (TransactionDescriptions, error) {
	if len(ids) == 0 {
		return nil, Usagef("specify the transactional ids to describe")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	ids = Distinct(ids)
	found, failed := describeTransactions(ctx, client, ids)
	list := TransactionDescriptions{}
	var errs []error
	for _, id := range ids {
		if d, ok := found[id]; ok {
			list = append(list, d)
		} else {
			errs = append(errs, fmt.Errorf("describe transaction %s: %w", id, orMissing(failed[id])))
		}
	}
	return list, errors.Join(errs...)
}

// describeTransactions returns the state of each transactional id, or why there is none.
func describeTransactions(ctx context.Context, client *kgo.Client, ids []string) (found map[string]TransactionDescription, failed map[string]error) {
	found, failed = map[string]TransactionDescription{}, map[string]error{}
	if len(ids) == 0 {
		return found, failed
	}
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = ids
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, id := range shard.Req.(*kmsg.DescribeTransactionsRequest).TransactionalIDs {
				failed[id] = shard.Err
			}
			continue
		}
		for _, s := range shard.Resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
			if err := kafkaError(s.ErrorCode, nil); err != nil {
				failed[s.TransactionalID] = err
				continue
			}
			found[s.TransactionalID] = describedTransaction(&s, shard.Meta.NodeID, time.Now())
		}
	}
	return found, failed
}

func describedTransaction(s *kmsg.DescribeTransactionsResponseTransactionState, coordinator int32, now time.Time) TransactionDescription {
	d := TransactionDescription{
		TransactionalID: s.TransactionalID, State: s.State, Coordinator: coordinator, ProducerID: s.ProducerID, ProducerEpoch: s.ProducerEpoch,
		TimeoutMs: s.TimeoutMillis, Topics: []TransactionTopic{},
	}
	if s.StartTimestamp >= 0 {
		start, duration := time.UnixMilli(s.StartTimestamp).UTC(), max(0, now.UnixMilli()-s.StartTimestamp)
		d.Start, d.DurationMs = &start, &duration
	}
	for _, topic := range s.Topics {
		d.Topics = append(d.Topics, TransactionTopic{topic.Topic, slices.Sorted(slices.Values(topic.Partitions))})
	}
	slices.SortFunc(d.Topics, func(a, b TransactionTopic) int { return cmp.Compare(a.Topic, b.Topic) })
	return d
}

// has returns true if a partition takes part in the transaction.
func (d *TransactionDescription) has(topic string, partition int32) bool {
	return slices.ContainsFunc(d.Topics, func(t TransactionTopic) bool {
		return t.Topic == topic && slices.Contains(t.Partitions, partition)
	})
}
