package groups

// overview tells of each group how many members it has, and what it has committed.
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
