package coordinator

import (
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Apply reacts to a metadata change: it starts shards for the partitions that this node now leads, and unloads the
// shards of those that it no longer leads. A new leader epoch always gets a new shard, because another leader may have
// appended records in between. Apply does not wait for logs to be replayed.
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
			unloadAll(old.shards)
		}
		return
	}
	if old.topic == topic.ID && !c.All && !slices.Contains(c.Topics, topic.ID) {
		return
	}
	updated, removed := h.nextView(old, topic)
	h.view.Store(updated)
	unloadAll(removed)
	for i, s := range updated.shards {
		if s != nil && (i >= len(old.shards) || old.shards[i] != s) {
			s.start()
		}
	}
}

// nextView builds the view for the topic's current metadata, and returns the shards of the old view that must be
// unloaded. A topic that a cluster link mirrors has no shards.
func (h *Host) nextView(old *view, topic *controller.Topic) (updated *view, removed []*shard) {
	updated = &view{topic: topic.ID, count: int32(len(topic.Partitions)), shards: make([]*shard, len(topic.Partitions))}
	for i, part := range topic.Partitions {
		var existing *shard
		if i < len(old.shards) {
			existing = old.shards[i]
		}
		leads := part.Leader == h.o.NodeID && topic.MirroredBy() == ""
		if existing != nil && leads && existing.id.Topic == topic.ID && existing.epoch == part.LeaderEpoch {
			updated.shards[i] = existing
			continue
		}
		if existing != nil {
			removed = append(removed, existing)
		}
		if leads {
			updated.shards[i] = newShard(h, kafkaproto.TopicPartition{Topic: topic.ID, Partition: part.ID}, part.LeaderEpoch)
		}
	}
	return updated, append(removed, old.shards[min(len(old.shards), len(topic.Partitions)):]...)
}

func unloadAll(shards []*shard) {
	for _, s := range shards {
		if s != nil {
			s.unload()
		}
	}
}
