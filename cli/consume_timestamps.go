package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// Timestamps after the year 2262 overflow in the Kafka client: see delivery.RestoreTimestamps. A share consumer does not see the batches, so
// it fetches them again.

const (
	refetchBytes   = 1 << 20
	refetchTimeout = 30 * time.Second
)

// restoreTimestamps replaces the timestamps that have overflowed with those of the records' batches, which it fetches again.
func restoreTimestamps(ctx context.Context, client *kgo.Client, fetches kgo.Fetches) error {
	for _, fetch := range fetches {
		for _, topic := range fetch.Topics {
			for _, p := range topic.Partitions {
				if !slices.ContainsFunc(p.Records, delivery.MayHaveOverflowed) {
					continue
				}
				records := slices.DeleteFunc(slices.Clone(p.Records), func(r *kgo.Record) bool { return !delivery.MayHaveOverflowed(r) })
				if err := refetchTimestamps(ctx, client, topic.TopicID, records); err != nil {
					return fmt.Errorf("read the timestamps of %s, partition %d: %w", topic.Topic, p.Partition, err)
				}
			}
		}
	}
	return nil
}

// refetchTimestamps takes records of one partition. Those that have been deleted meanwhile keep their timestamps.
func refetchTimestamps(ctx context.Context, client *kgo.Client, topic [16]byte, records []*kgo.Record) error {
	ctx, cancel := context.WithTimeout(ctx, refetchTimeout)
	defer cancel()
	for len(records) > 0 {
		first := records[0]
		data, err := fetchBatches(ctx, client, topic, first)
		for kerr.IsRetriable(err) && ctx.Err() == nil { // the leader is changing, or is downloading the records
			client.ForceMetadataRefresh()
			time.Sleep(100 * time.Millisecond)
			data, err = fetchBatches(ctx, client, topic, first)
		}
		if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		if err := delivery.RestoreTimestamps(records, data, kgo.DefaultDecompressor()); err != nil {
			return err
		}
		end := first.Offset
		for batch, rest, err := kafkaproto.NextBatch(data); err == nil; batch, rest, err = kafkaproto.NextBatch(rest) {
			end = int64(batch.NextOffset())
		}
		if end <= first.Offset {
			break
		}
		records = slices.DeleteFunc(records, func(r *kgo.Record) bool { return r.Offset < end })
	}
	return nil
}

// fetchBatches returns the batches starting with the one that contains a record.
func fetchBatches(ctx context.Context, client *kgo.Client, topic [16]byte, from *kgo.Record) ([]byte, error) {
	leader, _, err := client.PartitionLeader(from.Topic, from.Partition)
	if err != nil || leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = from.Partition
	p.FetchOffset = from.Offset
	p.PartitionMaxBytes = refetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = refetchBytes
	req.MinBytes = 1
	req.MaxWaitMillis = 500 // for a download from the object store
	req.Topics = []kmsg.FetchRequestTopic{{Topic: from.Topic, TopicID: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, client.Broker(int(leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("no partition in a response with error %d", resp.ErrorCode)
	}
	got := &resp.Topics[0].Partitions[0]
	if got.ErrorCode == 0 && len(got.RecordBatches) == 0 && from.Offset < got.HighWatermark {
		return nil, kerr.OffsetNotAvailable
	}
	return got.RecordBatches, kerr.ErrorForCode(got.ErrorCode)
}
