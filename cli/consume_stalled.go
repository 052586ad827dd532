package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/kafkaproto"
)

// checkStalled finds out why no records of a topic arrive, and returns an error if it was deleted.
//
// unread has the offsets that --until-end waits for. setLogStart gets the log start offsets of their partitions, so that
// the caller does not wait for deleted records. Once the read has timed out, a missing leader or a storage error ends it.
func checkStalled(ctx context.Context, client *kgo.Client, topic string, unread map[int32]span, timedOut bool,
	setLogStart func(partition int32, offset int64)) error {
	starts, _ := kadm.NewClient(client).ListStartOffsets(ctx, topic) // the next check may succeed
	for p, start := range starts[topic] {
		_, wanted := unread[p]
		switch {
		case p < 0 && errors.Is(start.Err, kerr.UnknownTopicOrPartition): // how kadm reports a missing topic
			return fmt.Errorf("consume %s: the topic was deleted: %w", topic, start.Err)
		case !wanted:
		case start.Err == nil:
			setLogStart(p, start.Offset)
		case timedOut:
			return fmt.Errorf("consume %s, partition %d: %w", topic, p, start.Err)
		}
	}
	for p, s := range unread {
		if timedOut && s.start < s.end { // one partition per call, in random order
			return findStorageError(ctx, client, topicPartition{topic, p}, s)
		}
	}
	return nil
}

// findStorageError returns the storage error at the start of the unread offsets, if there is one. kgo retries that error
// forever, without reporting it.
func findStorageError(ctx context.Context, client *kgo.Client, p topicPartition, unread span) error {
	topics, err := kadm.NewClient(client).ListTopics(ctx, p.topic)
	for more := true; more && err == nil && unread.start < unread.end; {
		var batches []byte
		batches, err = fetchBatches(ctx, client, topics[p.topic].ID, &kgo.Record{Topic: p.topic, Partition: p.partition, Offset: unread.start})
		unread.start, more = skipTransactional(batches, unread.start)
	}
	if errors.Is(err, kerr.KafkaStorageError) {
		return fmt.Errorf("consume %s, partition %d, offset %d (see `streambus cluster health`): %w", p.topic, p.partition, unread.start, err)
	}
	return nil
}

// skipTransactional returns the offset after the batches, if there are any and all hold records of transactions. kgo
// drops aborted records silently, so its position may be after them.
func skipTransactional(batches []byte, from int64) (next int64, skipped bool) {
	for next = from; ; {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return next, next > from
		}
		if !b.IsTransactional() || b.IsControl() {
			return from, false
		}
		next = int64(b.NextOffset())
		batches = rest
	}
}
