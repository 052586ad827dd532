package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// PartitionProducer is a producer whose state the leader of a partition keeps.
type PartitionProducer struct {
	Topic            string    `json:"topic"`
	Partition        int32     `json:"partition"`
	ProducerID       int64     `json:"producerId"`
	ProducerEpoch    int32     `json:"producerEpoch"`
	LastSequence     int32     `json:"lastSequence"`
	LastTimestamp    time.Time `json:"lastTimestamp"`
	CoordinatorEpoch int32     `json:"coordinatorEpoch"`
	TxnStart         *int64    `json:"transactionStart"` // first offset of its open transaction; null: none
}

// PartitionProducers are sorted by topic, partition and producer id.
type PartitionProducers []PartitionProducer

// ListProducers queries the leaders of partitions for their producers (DescribeProducers, key 61). If some partitions fail, it returns the
// others and an error that joins the reasons.
func ListProducers(ctx context.Context, t Target, selections []PartitionSelection) (PartitionProducers, error) {
	if len(selections) == 0 {
		return nil, &UsageError{errNoPartitions}
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	partitions, missing := partitionsOf(ctx, admin, selections)
	if len(partitions) == 0 {
		return nil, missing
	}
	list, err := describeProducers(ctx, admin, partitions)
	return list, errors.Join(missing, err)
}

// describeProducers is ListProducers for partitions that are known.
func describeProducers(ctx context.Context, admin *kadm.Client, partitions []topicPartition) (PartitionProducers, error) {
	responses, err := admin.DescribeProducers(ctx, topicsSet(partitions))
	err = shardError(err)
	list := PartitionProducers{}
	var errs []error
	for _, p := range partitions {
		a, ok := responses[p.topic].Partitions[p.partition]
		if !ok {
			a.Err = orMissing(err)
		}
		if a.Err != nil {
			errs = append(errs, fmt.Errorf("describe producers of %v: %w", p, a.Err))
		}
		for _, d := range a.ActiveProducers.Sorted() {
			row := PartitionProducer{
				Topic: p.topic, Partition: p.partition, ProducerID: d.ProducerID, ProducerEpoch: int32(d.ProducerEpoch),
				LastSequence: d.LastSequence, LastTimestamp: time.UnixMilli(d.LastTimestamp).UTC(), CoordinatorEpoch: d.CoordinatorEpoch,
			}
			if d.CurrentTxnStartOffset >= 0 {
				row.TxnStart = &d.CurrentTxnStartOffset
			}
			list = append(list, row)
		}
	}
	return list, errors.Join(errs...)
}
