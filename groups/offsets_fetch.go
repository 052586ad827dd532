package groups

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// fetchOffsets returns committed offsets. A group that does not exist has none. Kafka: OffsetMetadataManager.fetchOffsets.
func (m *Machine) fetchOffsets(t machine.Ticket, in *OffsetFetch) {
	g := m.groups[in.Group]
	if g != nil {
		if err := g.kind.MayFetch(in.MemberID, in.MemberEpoch); err != nil {
			m.step.Reply(t, nil, err)
			return
		}
	}
	if in.All {
		m.step.Reply(t, m.fetchAll(g, in.RequireStable), nil)
		return
	}
	out := OffsetFetchResponse{Topics: make([]FetchedTopic, len(in.Topics))}
	for i, t := range in.Topics {
		f := FetchedTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]FetchedOffset, len(t.Partitions))}
		for j, p := range t.Partitions {
			f.Partitions[j] = m.fetchOne(g, t, p, in.RequireStable)
		}
		out.Topics[i] = f
	}
	m.step.Reply(t, out, nil)
}

func (m *Machine) fetchOne(g *group, t OffsetFetchTopic, p kafkaproto.PartitionID, stable bool) FetchedOffset {
	if g == nil {
		return noOffset(p, nil)
	}
	if stable && m.isPending(g, t.Topic, p) {
		return noOffset(p, kafkaproto.ErrUnstableOffsetCommit)
	}
	c, ok := g.offset(t.Topic, p)
	if !ok || wasRecreated(c.topicID, t.TopicID) {
		return noOffset(p, nil)
	}
	return fetched(p, &c)
}

// wasRecreated reports whether two IDs for the same topic name belong to different topics. An unknown (zero) ID matches
// any ID.
func wasRecreated(a, b kafkaproto.TopicID) bool {
	return a != b && a != kafkaproto.TopicID{} && b != kafkaproto.TopicID{}
}

func (m *Machine) fetchAll(g *group, stable bool) OffsetFetchResponse {
	if g == nil {
		return OffsetFetchResponse{}
	}
	out := OffsetFetchResponse{Topics: make([]FetchedTopic, 0, len(g.topics))}
	for _, name := range g.sortedTopics() {
		t := g.topics[name]
		f := FetchedTopic{Topic: name, TopicID: t.id, Partitions: make([]FetchedOffset, len(t.entries))}
		for i := range t.entries {
			p, c := t.entries[i].partition, t.at(i)
			f.Partitions[i] = fetched(p, &c)
			if stable && m.isPending(g, name, p) {
				f.Partitions[i] = noOffset(p, kafkaproto.ErrUnstableOffsetCommit)
			}
		}
		out.Topics = append(out.Topics, f)
	}
	return out
}

func fetched(p kafkaproto.PartitionID, c *committedOffset) FetchedOffset {
	f := FetchedOffset{Partition: p, Offset: c.offset, LeaderEpoch: c.leaderEpoch, Metadata: &noMetadata}
	if c.metadata != "" {
		metadata := c.metadata
		f.Metadata = &metadata
	}
	return f
}

func noOffset(p kafkaproto.PartitionID, err error) FetchedOffset {
	return FetchedOffset{
		Partition: p, Offset: kafkaproto.NoOffset, LeaderEpoch: kafkaproto.NoLeaderEpoch, Metadata: &noMetadata, Err: err,
	}
}

// noMetadata is the empty string that responses without metadata point to. It is never modified.
var noMetadata = ""
