package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// maxUnread is for how many groups a broker says what they have not read of one partition.
const maxUnread = 10_000

// countUnread corrects the lag of groups. A difference of offsets counts markers of transactions too, which no consumer reads: it would never
// reach 0 behind a transaction. The leaders of StreamBus know better (kafkaproto.TagUnreadFrom). Apache Kafka ignores the question, and where
// there is no answer the difference stays.
func countUnread(ctx context.Context, client *kgo.Client, groups GroupDescriptions) {
	behind := map[topicPartition][]*GroupPartition{}
	for i := range groups {
		for j := range groups[i].Partitions {
			p := &groups[i].Partitions[j]
			key := topicPartition{p.Topic, p.Partition}
			if groups[i].Type != shareGroupType && p.Lag != nil && *p.Lag > 0 && len(behind[key]) < maxUnread {
				behind[key] = append(behind[key], p)
			}
		}
	}
	if len(behind) == 0 {
		return
	}
	askLeaders(ctx, client, behind, askUnread, takeUnread)
	for i := range groups {
		if groups[i].Type != shareGroupType {
			groups[i].addUp()
		}
	}
}

func askUnread(rows []*GroupPartition, p *kmsg.ListOffsetsRequestTopicPartition) {
	var field []byte
	for _, row := range rows {
		field = kafkaproto.AppendInt64s(field, *row.Committed, -1)
	}
	p.Timestamp = -1 // the end
	p.UnknownTags.Set(kafkaproto.TagUnreadFrom, field)
}

// takeUnread stores what the leader of a partition has answered for each group.
func takeUnread(rows []*GroupPartition, p *kmsg.ListOffsetsResponseTopicPartition) {
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		told := kafkaproto.Int64s(value)
		if tag != kafkaproto.TagUnread || len(told) != 2*len(rows) {
			return
		}
		for i, row := range rows {
			if records := told[2*i]; records >= 0 {
				row.LogEnd, row.Lag = &p.Offset, &records
			}
		}
	})
}
