package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// The Kafka client converts timestamps to nanoseconds in 64 bits, which overflows after the year 2262. Producers do write such timestamps,
// usually microseconds or nanoseconds by mistake, and a consumer must show them as they are.

const (
	maxClientMillis = math.MaxInt64 / int64(time.Millisecond)
	refetchBytes    = 1 << 20
	refetchTimeout  = 30 * time.Second
)

// checkTimestamp rejects a timestamp that the client would send as another one.
func checkTimestamp(r *kgo.Record) error {
	if millis := r.Timestamp.UnixMilli(); !r.Timestamp.IsZero() && (millis > maxClientMillis || millis < -maxClientMillis) {
		return fmt.Errorf("the timestamp %d is outside the years 1678 to 2262: it must be in milliseconds", millis)
	}
	return nil
}

// mayHaveOverflowed is true for all but one in 30,000 of the timestamps that have.
func mayHaveOverflowed(r *kgo.Record) bool {
	nanos := r.Timestamp.UnixNano()
	return nanos < 0 || nanos%int64(time.Millisecond) != 0
}

// restoreTimestamps replaces the timestamps that have overflowed with those of the records' batches, which it fetches again.
func restoreTimestamps(ctx context.Context, client *kgo.Client, fetches kgo.Fetches) error {
	for _, fetch := range fetches {
		for _, topic := range fetch.Topics {
			for _, p := range topic.Partitions {
				if !slices.ContainsFunc(p.Records, mayHaveOverflowed) {
					continue
				}
				records := slices.DeleteFunc(slices.Clone(p.Records), func(r *kgo.Record) bool { return !mayHaveOverflowed(r) })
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
	pending := map[kafkaproto.Offset]*kgo.Record{}
	for _, r := range records {
		pending[kafkaproto.Offset(r.Offset)] = r
	}
	for _, first := range records {
		if pending[kafkaproto.Offset(first.Offset)] == nil {
			continue
		}
		data, err := fetchBatches(ctx, client, topic, first)
		for kerr.IsRetriable(err) && ctx.Err() == nil { // the leader is changing, or is downloading the records
			client.ForceMetadataRefresh()
			time.Sleep(100 * time.Millisecond)
			data, err = fetchBatches(ctx, client, topic, first)
		}
		if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		read := 0
		// The last batch may be incomplete, and Apache Kafka may hold older formats.
		for batch, rest, err := kafkaproto.NextBatch(data); err == nil; batch, rest, err = kafkaproto.NextBatch(rest) {
			read++
			if err := kafkaproto.RecordsWithoutHeaders(batch, func(stored kafkaproto.Record) error {
				if r := pending[stored.Offset]; r != nil {
					r.Timestamp = time.UnixMilli(int64(stored.Timestamp))
					delete(pending, stored.Offset)
				}
				return nil
			}); err != nil {
				return err
			}
		}
		if read == 0 {
			break
		}
	}
	return nil
}

// fetchBatches returns the batches from that of a record on.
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
