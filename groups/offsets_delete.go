package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

// deleteOffsets deletes the committed and pending offsets of topics to which no member is subscribed. Kafka:
// OffsetMetadataManager.deleteOffsets.
func (m *Machine) deleteOffsets(in DeleteOffsets) ([]OffsetCommitResult, error) {
	g := m.groups[in.Group]
	if g == nil {
		return nil, kafkaproto.ErrGroupIDNotFound
	}
	if err := g.kind.MayDeleteOffsets(); err != nil {
		return nil, err
	}
	var out []OffsetCommitResult
	deleted := map[offsetKey]struct{}{}
	for _, t := range in.Topics {
		subscribed := g.kind.Subscribes(t.Topic)
		for _, p := range t.Partitions {
			name := offsetKey{g.id, t.Topic, p}
			row := OffsetCommitResult{Topic: t.Topic, Partition: p}
			if subscribed {
				row.Err = kafkaproto.ErrGroupSubscribedToTopic
			} else if _, duplicate := deleted[name]; !duplicate && m.hasOffset(g, name) {
				deleted[name] = struct{}{}
				m.step.Record(offsetTombstone(g.id, t.Topic, p))
			}
			out = append(out, row)
		}
	}
	m.step.Result.Loose = true
	return out, nil
}

// hasOffset reports whether the group has a committed or pending offset for the partition.
func (m *Machine) hasOffset(g *group, name offsetKey) bool {
	_, ok := g.offset(name.topic, name.partition)
	return ok || m.isPending(g, name.topic, name.partition)
}

// topicsDeleted deletes the offsets of deleted topics from all groups. Kafka: OffsetMetadataManager.onTopicsDeleted.
func (m *Machine) topicsDeleted(in TopicsDeleted) {
	deleted := make(map[string]kafkaproto.TopicID, len(in.Topics))
	for i, name := range in.Topics {
		deleted[name] = kafkaproto.TopicID{}
		if i < len(in.IDs) {
			deleted[name] = in.IDs[i]
		}
	}
	var affected []*group
	for _, g := range m.groups {
		if len(g.openTxns) > 0 || hasOffsetsOf(g, deleted) || g.kind.Type() == shareType {
			affected = append(affected, g)
		}
	}
	sortGroups(affected)
	for _, g := range affected {
		before := len(m.step.Result.Records)
		m.deleteTopicOffsets(g, deleted)
		if n := len(m.step.Result.Records) - before; n > 0 {
			m.step.Note("offsets deleted", "resource", g.id, "offsets", n, "reason", "their topic was deleted")
		}
		if shareGroup, ok := g.kind.(*share.Group); ok {
			shareGroup.TopicsDeleted(&m.step, in.IDs)
		}
	}
	m.step.Result.Loose = true
}

func hasOffsetsOf(g *group, deleted map[string]kafkaproto.TopicID) bool {
	for name := range deleted {
		if g.topics[name] != nil {
			return true
		}
	}
	return false
}

// deleteTopicOffsets writes tombstones for a group's committed and pending offsets of deleted topics.
func (m *Machine) deleteTopicOffsets(g *group, deleted map[string]kafkaproto.TopicID) {
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, c committedOffset) bool {
		if id, ok := deleted[topic]; ok && !wasRecreated(c.topicID, id) {
			m.step.Record(offsetTombstone(g.id, topic, p))
		}
		return true
	})
	for _, name := range m.pendingOffsets(g) {
		_, committed := g.offset(name.topic, name.partition)
		if _, ok := deleted[name.topic]; ok && !committed {
			m.step.Record(offsetTombstone(g.id, name.topic, name.partition))
		}
	}
}
