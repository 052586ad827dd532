package operations

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// AbortTransactionOptions name a transaction that is open in a partition: by its first offset or, for brokers before Kafka 3.0, by the
// three fields of its producer.
type AbortTransactionOptions struct {
	Partition        PartitionSelection // exactly one partition
	StartOffset      int64              // -1: not given
	ProducerID       int64              // -1: not given
	ProducerEpoch    int16              // -1: not given
	CoordinatorEpoch int32              // -1: the producer has not ended a transaction yet
}

// AbortedTransaction is a transaction that was aborted in one partition.
type AbortedTransaction struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	ProducerID    int64  `json:"producerId"`
	ProducerEpoch int16  `json:"producerEpoch"`
}

// AbortTransaction writes an abort marker into one partition (WriteTxnMarkers, key 27). It is for transactions that no coordinator ends:
// one that a coordinator knows would continue in its other partitions.
func AbortTransaction(ctx context.Context, t Target, o AbortTransactionOptions) (*AbortedTransaction, error) {
	if len(o.Partition.Partitions) != 1 {
		return nil, Usagef("specify one partition, such as orders:0")
	}
	byProducer := o.ProducerID >= 0 && o.ProducerEpoch >= 0
	if byProducer == (o.StartOffset >= 0) {
		return nil, Usagef("specify either the start offset, or the producer id, producer epoch and coordinator epoch")
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	p := topicPartition{o.Partition.Topic, o.Partition.Partitions[0]}
	if !byProducer {
		if err := o.findProducer(ctx, admin, p); err != nil {
			return nil, err
		}
	}
	marker := kadm.TxnMarkers{
		ProducerID: o.ProducerID, ProducerEpoch: o.ProducerEpoch, Topics: topicsSet([]topicPartition{p}),
		// A hanging first transaction of a producer has no coordinator epoch. 0 is not above that of any coordinator.
		CoordinatorEpoch: max(0, o.CoordinatorEpoch),
	}
	responses, err := admin.WriteTxnMarkers(ctx, marker)
	result, ok := responses[o.ProducerID].Topics[p.topic].Partitions[p.partition]
	if !ok {
		result.Err = orMissing(shardError(err))
	}
	if result.Err != nil {
		return nil, fmt.Errorf("abort the transaction of producer %d in %v: %w", o.ProducerID, p, result.Err)
	}
	return &AbortedTransaction{p.topic, p.partition, o.ProducerID, o.ProducerEpoch}, nil
}

// findProducer fills in the producer whose open transaction begins at the start offset.
func (o *AbortTransactionOptions) findProducer(ctx context.Context, admin *kadm.Client, p topicPartition) error {
	producers, err := describeProducers(ctx, admin, []topicPartition{p})
	if err != nil {
		return err
	}
	for _, r := range producers {
		if r.TxnStart != nil && *r.TxnStart == o.StartOffset {
			o.ProducerID, o.ProducerEpoch, o.CoordinatorEpoch = r.ProducerID, int16(r.ProducerEpoch), r.CoordinatorEpoch
			return nil
		}
	}
	return fmt.Errorf("no open transaction in %v starts at offset %d", p, o.StartOffset)
}
