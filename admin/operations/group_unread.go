package operations

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// maxUnreadGroups limits the groups for which a broker counts the unread records of one partition.
const maxUnreadGroups = 10_000

// countUnread corrects the lag of groups. An offset difference includes transaction markers, which no consumer reads, so it would never
// reach 0 after a transaction. StreamBus leaders report the number of unread records (kafkaproto.TagUnreadFrom). Apache Kafka ignores the
// tag. Without a count in the response, the offset difference remains.
func countUnread(ctx context.Context, client *kgo.Client, groups GroupDescriptions) {
	behind := map[topicPartition][]*GroupPartition{}
	for i := range groups {
		for j := range groups[i].Partitions {
			p := &groups[i].Partitions[j]
			key := topicPartition{p.Topic, p.Partition}
			if groups[i].Type != shareGroupType && p.Lag != nil && *p.Lag > 0 && len(behind[key]) < maxUnreadGroups {
				behind[key] = append(behind[key], p)
			}
		}
	}
	if len(behind) == 0 {
		return
	}
	queryLeaders(ctx, client, behind, requestUnread, applyUnread)
	for i := range groups {
		if groups[i].Type != shareGroupType {
			groups[i].sumLag()
		}
	}
}

func requestUnread(rows []*GroupPartition, p *kmsg.ListOffsetsRequestTopicPartition) {
	var field []byte
	for _, row := range rows {
		field = kafkaproto.AppendInt64s(field, *row.Committed, -1)
	}
	p.Timestamp = -1 // the end
	p.UnknownTags.Set(kafkaproto.TagUnreadFrom, field)
}

// applyUnread stores the unread count that the partition leader returned for each group.
func applyUnread(rows []*GroupPartition, p *kmsg.ListOffsetsResponseTopicPartition) {
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		counts := kafkaproto.Int64s(value)
		if tag != kafkaproto.TagUnread || len(counts) != 2*len(rows) {
			return
		}
		for i, row := range rows {
			if records := counts[2*i]; records >= 0 {
				row.LogEnd, row.Lag = &p.Offset, &records
			}
		}
	})
}
