package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// Timestamps after the year 2262 overflow in the Kafka client: see delivery.MayHaveOverflowed. A share consumer does not see the batches, so
// it fetches them again.

const refetchTimeout = 30 * time.Second

// restoreTimestamps replaces the timestamps that have overflowed with the stored ones. Records that were deleted meanwhile keep theirs.
func restoreTimestamps(ctx context.Context, client *kgo.Client, fetches kgo.Fetches) error {
	overflowed := map[topicPartition]map[int64]*kgo.Record{}
	for r := range fetches.RecordsAll() {
		if p := (topicPartition{r.Topic, r.Partition}); delivery.MayHaveOverflowed(r) {
			if overflowed[p] == nil {
				overflowed[p] = map[int64]*kgo.Record{}
			}
			overflowed[p][r.Offset] = r
		}
	}
	scanner := newRecordScanner(client, refetchTimeout)
	for p, records := range overflowed {
		var ranges []OffsetRange
		for _, offset := range slices.Sorted(maps.Keys(records)) {
			ranges = append(ranges, OffsetRange{offset, offset + 1})
		}
		err := scanner.scan(ctx, p, ranges, func(_ kafkaproto.Batch, stored kafkaproto.Record) error {
			records[int64(stored.Offset)].Timestamp = time.UnixMilli(int64(stored.Timestamp))
			return nil
		})
		if err != nil && !errors.Is(err, errPastEnd) {
			return fmt.Errorf("read the timestamps of %s, partition %d: %w", p.topic, p.partition, err)
		}
	}
	return nil
}
