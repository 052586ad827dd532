package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

// deleteOffsets removes committed and pending offsets of topics that no member is subscribed to. Kafka:
// OffsetMetadataManager.deleteOffsets.
func (m *Machine) deleteOffsets(in DeleteOffsets) ([]OffsetCommitAnswer, error) {
	g := m.groups[in.Group]
	if g == nil {
		return nil, kafkaproto.ErrGroupIDNotFound
	}
	if err := g.kind.MayDeleteOffsets(); err != nil {
		return nil, err
	}
	var out []OffsetCommitAnswer
	deleted := map[offsetName]struct{}{}
	for _, t := range in.Topics {
		used := g.kind.Subscribes(t.Topic)
		for _, p := range t.Partitions {
			name := offsetName{g.id, t.Topic, p}
			row := OffsetCommitAnswer{Topic: t.Topic, Partition: p}
			if used {
				row.Err = kafkaproto.ErrGroupSubscribedToTopic
			} else if _, again := deleted[name]; !again && m.hasOffset(g, name) {
				deleted[name] = struct{}{}
				m.step.Record(offsetTombstone(g.id, t.Topic, p))
			}
			out = append(out, row)
		}
	}
	m.step.Result.Loose = true
	return out, nil
}

// hasOffset tells whether a group has an offset, committed or pending.
func (m *Machine) hasOffset(g *group, name offsetName) bool {
	_, ok := g.offset(name.topic, name.partition)
	return ok || m.isPending(g, name.topic, name.partition)
}

// topicsDeleted removes all groups' offsets of topics that were deleted. Kafka: OffsetMetadataManager.onTopicsDeleted.
func (m *Machine) topicsDeleted(in TopicsDeleted) {
	deleted := make(map[string]kafkaproto.TopicID, len(in.Topics))
	for i, name := range in.Topics {
		deleted[name] = kafkaproto.TopicID{}
		if i < len(in.IDs) {
			deleted[name] = in.IDs[i]
		}
	}
	var touched []*group
	for _, g := range m.groups {
		if len(g.openTxns) > 0 || hasOffsetsOf(g, deleted) || g.kind.Type() == shareType {
			touched = append(touched, g)
		}
	}
	sortGroups(touched)
	for _, g := range touched {
		m.dropTopics(g, deleted)
		if sharers, ok := g.kind.(*share.Group); ok {
			sharers.TopicsDeleted(&m.step, in.IDs)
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

func (m *Machine) dropTopics(g *group, deleted map[string]kafkaproto.TopicID) {
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, c committed) bool {
		if id, ok := deleted[topic]; ok && !wasMadeAnew(c.topicID, id) {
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
