package groups

// overview returns the member count and the committed offsets of each group.
func (m *Machine) overview() []GroupOverview {
	out := make([]GroupOverview, 0, len(m.groups))
	for _, g := range m.sortedGroups() {
		if g.deleted {
			continue
		}
		row := GroupOverview{
			ListedGroup: ListedGroup{Group: g.id, ProtocolType: g.kind.ProtocolType(), State: g.kind.State(), Type: g.kind.Type()},
			Members:     g.kind.MemberCount(), Topics: make([]TopicPositions, 0, len(g.topics)),
		}
		for _, name := range g.sortedTopics() {
			t := g.topics[name]
			positions := make([]Position, len(t.entries))
			for i := range t.entries {
				positions[i] = Position{t.entries[i].partition, t.entries[i].offset}
			}
			row.Topics = append(row.Topics, TopicPositions{Topic: name, TopicID: t.id, Partitions: positions})
		}
		out = append(out, row)
	}
	return out
}
