package operations

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// WaitingRecords are the records of a partition that a delivery delay or a redelivery backoff holds back.
type WaitingRecords struct {
	Records int64  `json:"records"`
	NextDue string `json:"nextDue,omitempty"` // RFC 3339, by the leader's clock; empty without records
	AtLimit bool   `json:"atLimit,omitempty"` // so many records are in backoff that the partition delivers no new ones
}

// queryWaiting requests the records that wait for their delivery delay. found also gets the end offset. It is not called for partitions
// without a delay.
func queryWaiting[T any](ctx context.Context, client *kgo.Client, of map[topicPartition]T, found func(T, int64, *WaitingRecords)) {
	queryLeaders(ctx, client, of, func(_ T, p *kmsg.ListOffsetsRequestTopicPartition) {
		p.Timestamp = -1
		p.UnknownTags.Set(kafkaproto.TagWaiting, nil)
	}, func(row T, p *kmsg.ListOffsetsResponseTopicPartition) {
		if waiting := waitingIn(p); waiting != nil {
			found(row, p.Offset, waiting)
		}
	})
}

// waitingIn returns nil if the delay or the backoff is off.
func waitingIn(p *kmsg.ListOffsetsResponseTopicPartition) *WaitingRecords {
	w, ok := kafkaproto.WaitingIn(&p.UnknownTags)
	if !ok {
		return nil
	}
	waiting := &WaitingRecords{Records: w.Records, AtLimit: w.AtLimit}
	if w.Records > 0 {
		waiting.NextDue = formatDue(int64(w.NextDue))
	}
	return waiting
}

func (d *TopicDescription) Delayed() bool {
	return config.DeliveryDelay(d.Configs) > 0 || slices.ContainsFunc(d.Partitions, func(p PartitionDescription) bool { return p.Waiting != nil })
}

// DeliveryDelay returns the delay that is set on a topic, or 0 if its configs cannot be read.
func DeliveryDelay(ctx context.Context, t Target, topic string) time.Duration {
	client, done, err := t.open(ctx)
	if err != nil {
		return 0
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	list := TopicDescriptions{{Name: topic}}
	addConfigs(ctx, t.requestor(client), list)
	return config.DeliveryDelay(list[0].Configs)
}

// addDelayed adds the waiting records of the topics whose configs have a delay or are unknown.
func addDelayed(ctx context.Context, client *kgo.Client, list TopicDescriptions) {
	rows := map[topicPartition]*PartitionDescription{}
	for _, d := range list {
		if d.Configs != nil && !d.Delayed() {
			continue
		}
		for i, p := range d.Partitions {
			if p.End != nil {
				rows[topicPartition{d.Name, p.Partition}] = &d.Partitions[i]
			}
		}
	}
	queryWaiting(ctx, client, rows, func(p *PartitionDescription, end int64, w *WaitingRecords) {
		p.End = &end
		p.Waiting = w
	})
}

// includeWaiting extends the ends of delayed partitions by their waiting records, where an explicit offset lies past the end.
func includeWaiting(ctx context.Context, client *kgo.Client, ends map[topicPartition]offsetBounds, explicit func(topicPartition) int64) {
	past := map[topicPartition]topicPartition{}
	for p, l := range ends {
		if explicit(p) > l.end {
			past[p] = p
		}
	}
	queryWaiting(ctx, client, past, func(p topicPartition, end int64, w *WaitingRecords) {
		ends[p] = offsetBounds{start: ends[p].start, end: end + w.Records, waiting: w.Records}
	})
}

// allowWaitingStart moves the end of a delayed partition up to an explicit start among its waiting records, as a fetch from there reports it.
func allowWaitingStart(ctx context.Context, client *kgo.Client, o ReadOptions, ends map[int32]kadm.ListedOffset) {
	past := map[topicPartition]kadm.ListedOffset{}
	for p, end := range ends {
		start := o.Ranges[p].Start
		if len(o.Ranges) == 0 && o.Start.kind == fromOffset {
			start = o.Start.offset
		}
		if end.Err == nil && start > end.Offset {
			end.Offset = start
			past[topicPartition{o.Topic, p}] = end
		}
	}
	queryWaiting(ctx, client, past, func(moved kadm.ListedOffset, due int64, w *WaitingRecords) {
		if moved.Offset <= due+w.Records {
			ends[moved.Partition] = moved
		}
	})
}

// clearWaitingLag sets the lag to 0 where a group's offset is among the waiting records, as after the delay was raised. A negative lag remains
// where the offset is past the log's end.
func clearWaitingLag(ctx context.Context, client *kgo.Client, list GroupDescriptions) {
	for i := range list {
		d := &list[i]
		ahead := map[topicPartition]*GroupPartition{}
		for j, p := range d.Partitions {
			if p.Lag != nil && *p.Lag < 0 && p.Committed != nil {
				ahead[topicPartition{p.Topic, p.Partition}] = &d.Partitions[j]
			}
		}
		queryWaiting(ctx, client, ahead, func(p *GroupPartition, due int64, w *WaitingRecords) {
			*p.Lag = min(0, due+w.Records-*p.Committed)
		})
		if len(ahead) > 0 {
			d.sumLag()
		}
	}
}
