package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// PackingSaving is what packing has saved on each replica, of the batches that some brokers have received for a topic since they started.
type PackingSaving struct {
	Brokers       []int32 `json:"brokers"` // the current leaders that have reported it
	ReceivedBytes int64   `json:"receivedBytes"`
	SavedBytes    int64   `json:"savedBytes"`
}

// Describe returns the saving in percent, and a phrase with its bytes and period.
func (s *PackingSaving) Describe(formatBytes func(int64) string) (percent, detail string) {
	period := "brokers %s have received since they started"
	if len(s.Brokers) == 1 {
		period = "broker %s has received since it started"
	}
	return fmt.Sprintf("%d%%", 100*s.SavedBytes/s.ReceivedBytes),
		fmt.Sprintf("%s of the %s that "+period, formatBytes(s.SavedBytes), formatBytes(s.ReceivedBytes), JoinInts(s.Brokers))
}

// addPacking adds the saving of each topic whose leaders report one.
func addPacking(ctx context.Context, client *kgo.Client, list TopicDescriptions) {
	sums := make([]PackingSaving, len(list))
	queried := map[topicPartition]*PackingSaving{}
	for i, d := range list {
		leaders := map[int32]bool{}
		for _, p := range d.Partitions {
			if p.End != nil && !leaders[p.Leader] { // without End, the leader has just failed to respond
				leaders[p.Leader] = true
				queried[topicPartition{d.Name, p.Partition}] = &sums[i]
			}
		}
	}
	queryLeaders(ctx, client, queried, func(_ *PackingSaving, p *kmsg.ListOffsetsRequestTopicPartition) {
		p.Timestamp = -1
		p.UnknownTags.Set(kafkaproto.TagPackingSaving, nil)
	}, func(sum *PackingSaving, p *kmsg.ListOffsetsResponseTopicPartition) {
		if s, ok := kafkaproto.PackingSavingIn(&p.UnknownTags); ok && !slices.Contains(sum.Brokers, s.Broker) { // a leader may have moved
			sum.Brokers = append(sum.Brokers, s.Broker)
			sum.ReceivedBytes += s.ReceivedBytes
			sum.SavedBytes += s.SavedBytes
		}
	})
	for i := range sums {
		if sum := &sums[i]; sum.SavedBytes > 0 && sum.ReceivedBytes > 0 {
			slices.Sort(sum.Brokers)
			list[i].Packing = sum
		}
	}
}
