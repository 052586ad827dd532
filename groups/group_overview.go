package groups

// overview returns the members and the committed offsets of each group.
func (m *Machine) overview() []GroupOverview {
	out := make([]GroupOverview, 0, len(m.groups))
	for _, g := range m.sortedGroups() {
		if g.deleted {
			continue
		}
		row := GroupOverview{
			ListedGroup: ListedGroup{Group: g.id, ProtocolType: g.kind.ProtocolType(), State: g.kind.State(), Type: g.kind.Type()},
			Topics:      make([]TopicPositions, 0, len(g.topics)), Membership: g.kind.Observe(),
		}
		row.Membership.Stable = row.State == "Stable"
		opaque := row.Type == classicType && row.ProtocolType != "consumer" // the subscriptions cannot be read
		for _, name := range g.sortedTopics() {
			t := g.topics[name]
			positions := make([]Position, len(t.entries))
			for i := range t.entries {
				positions[i] = Position{t.entries[i].partition, t.entries[i].offset, t.entries[i].commitTime}
			}
			subscribed := g.kind.MemberCount() > 0 && (opaque || g.kind.Subscribes(name))
			row.Topics = append(row.Topics, TopicPositions{Topic: name, TopicID: t.id, Partitions: positions, Subscribed: subscribed})
		}
		out = append(out, row)
	}
	return out
}
