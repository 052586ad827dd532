package cli

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitEndOffsets makes a member that starts at the end of a partition commit that position, as Kafka's consumer does. Otherwise a run
// without records would leave no offset, and the next run would skip the records that arrive in between.
func commitEndOffsets(readCommitted bool) []kgo.Opt {
	var client *kgo.Client // kgo calls both functions on one goroutine, in this order
	return []kgo.Opt{
		kgo.OnOffsetsFetched(func(_ context.Context, c *kgo.Client, _ *kmsg.OffsetFetchResponse) error {
			client = c
			return nil
		}),
		kgo.AdjustFetchOffsetsFn(func(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			if resolved := resolveEndOffsets(ctx, kadm.NewClient(client), offsets, readCommitted); len(resolved) > 0 {
				client.CommitOffsetsSync(ctx, resolved, nil) // after a failure the next owner starts at the end, as it would without this
			}
			return offsets, nil
		}),
	}
}

// resolveEndOffsets replaces the positions "at the end" by offsets, and returns those. It leaves partitions without a leader to kgo.
func resolveEndOffsets(ctx context.Context, admin *kadm.Client, offsets map[string]map[int32]kgo.Offset, readCommitted bool) map[string]map[int32]kgo.EpochOffset {
	uncommitted := kadm.TopicsSet{}
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			if offset.EpochOffset().Offset < 0 {
				uncommitted.Add(topic, partition)
			}
		}
	}
	if len(uncommitted) == 0 {
		return nil
	}
	list := admin.ListEndOffsets
	if readCommitted {
		list = admin.ListCommittedOffsets
	}
	ends, _ := list(ctx, slices.Collect(maps.Keys(uncommitted))...) // listedOffset reports each failed partition
	resolved := map[string]map[int32]kgo.EpochOffset{}
	uncommitted.Each(func(topic string, partition int32) {
		end, err := listedOffset(ends, topicPartition{topic, partition})
		if err != nil {
			return
		}
		if resolved[topic] == nil {
			resolved[topic] = map[int32]kgo.EpochOffset{}
		}
		resolved[topic][partition] = kgo.EpochOffset{Epoch: -1, Offset: *end}
		offsets[topic][partition] = kgo.NewOffset().At(*end)
	})
	return resolved
}
