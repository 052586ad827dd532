package operations

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The timestamps of ListOffsets for tiered topics: the first offset on the leader's disk (KIP-405), and the last that an object store has (KIP-1005).
const (
	earliestLocal = -4
	latestTiered  = -5
)

// addTiers sets DiskStart and TieredEnd of tiered partitions. They stay nil if the broker does not support these lookups.
func (l PartitionList) addTiers(ctx context.Context, client *kgo.Client) {
	index := map[topicPartition]*PartitionInfo{}
	for i := range l {
		index[topicPartition{l[i].Topic, l[i].Partition}] = &l[i]
	}
	tiered := map[topicPartition]*PartitionInfo{}
	at := func(timestamp int64) func(*PartitionInfo, *kmsg.ListOffsetsRequestTopicPartition) {
		return func(_ *PartitionInfo, p *kmsg.ListOffsetsRequestTopicPartition) { p.Timestamp = timestamp }
	}
	queryLeaders(ctx, client, index, at(latestTiered), func(info *PartitionInfo, p *kmsg.ListOffsetsResponseTopicPartition) {
		if p.Offset >= 0 {
			next := p.Offset + 1
			info.TieredEnd, tiered[topicPartition{info.Topic, info.Partition}] = &next, info
		}
	})
	queryLeaders(ctx, client, tiered, at(earliestLocal), func(info *PartitionInfo, p *kmsg.ListOffsetsResponseTopicPartition) { info.DiskStart = &p.Offset })
}
