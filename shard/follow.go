package shard

import (
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Apply follows the metadata: it starts shards for partitions that this node now leads, and ends those of partitions that it does not
// lead any more. A new leader epoch is a new shard. Apply does not wait for loads.
func (h *Host) Apply(next *controller.Image, c controller.Changes) {
	h.applying.Lock()
	defer h.applying.Unlock()
	if h.closed {
		return
	}
	old := h.view.Load()
	topic, exists := next.Topic(h.o.Topic)
	if !exists {
		if old.count > 0 {
			h.view.Store(&view{})
			endAll(old.shards)
		}
		return
	}
	if old.topic == topic.ID && !c.All && !slices.Contains(c.Topics, topic.ID) {
		return
	}
	now, left := h.nextView(old, topic)
	h.view.Store(now)
	endAll(left)
	for i, s := range now.shards {
		if s != nil && (i >= len(old.shards) || old.shards[i] != s) {
			s.start()
		}
	}
}

// nextView makes the view of the topic as it is now, and finds the shards of the old one that end.
func (h *Host) nextView(old *view, topic *controller.Topic) (now *view, left []*shard) {
	now = &view{topic: topic.ID, count: int32(len(topic.Partitions)), shards: make([]*shard, len(topic.Partitions))}
	for i, part := range topic.Partitions {
		var was *shard
		if i < len(old.shards) {
			was = old.shards[i]
		}
		leads := part.Leader == h.o.NodeID && topic.MirroredBy() == ""
		if was != nil && leads && was.id.Topic == topic.ID && was.epoch == part.LeaderEpoch {
			now.shards[i] = was
			continue
		}
		if was != nil {
			left = append(left, was)
		}
		if leads {
			now.shards[i] = newShard(h, kafkaproto.TopicPartition{Topic: topic.ID, Partition: part.ID}, part.LeaderEpoch)
		}
	}
	return now, append(left, old.shards[min(len(old.shards), len(topic.Partitions)):]...)
}

func endAll(shards []*shard) {
	for _, s := range shards {
		if s != nil {
			s.end()
		}
	}
}
