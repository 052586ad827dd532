package groups

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
)

// group is the state that all group types have in common: an ID and committed offsets. The members are in kind.
type group struct {
	id       string
	kind     kind
	topics   map[string]*topicOffsets
	deleted  bool    // the group record has a tombstone, but openTxns still refer to the group
	openTxns []int64 // IDs of the producers whose open transactions have offsets of this group
}

// Group types, as reported by ListGroups.
const (
	classicType  = "classic"
	consumerType = "consumer"
	shareType    = "share"
	streamsType  = "streams"
)

// newKind returns the state of an empty group of the given type.
func (m *Machine) newKind(id, typ string) kind {
	switch typ {
	case consumerType:
		return consumer.New(id, &m.consumer)
	case shareType:
		return share.New(id, &m.share)
	case streamsType:
		return streams.New(id, &m.streams)
	}
	return classic.New(id, &m.o.Classic)
}

// newGroup returns an empty group without adding it to the machine.
func (m *Machine) newGroup(id, typ string) *group {
	id = strings.Clone(id)
	return &group{id: id, kind: m.newKind(id, typ)}
}

// addSimpleGroup adds an empty classic group, which is how the machine stores offsets that have no group record.
// Callers that create another group type replace its kind.
func (m *Machine) addSimpleGroup(id string) *group {
	g := m.newGroup(id, classicType)
	m.groups[g.id] = g
	return g
}

// removeGroup replays the tombstone of a group record. A group that still has committed offsets becomes a simple group.
// A group that only has offsets in open transactions is marked as deleted, and ReplayMarker removes it when the last of
// them ends.
func (m *Machine) removeGroup(g *group) {
	if len(g.topics) == 0 && len(g.openTxns) == 0 {
		delete(m.groups, g.id)
		return
	}
	g.kind, g.deleted = classic.New(g.id, &m.o.Classic), len(g.topics) == 0
}

func sortGroups(gs []*group) {
	slices.SortFunc(gs, func(a, b *group) int { return strings.Compare(a.id, b.id) })
}

// sortedGroups returns all groups, sorted by ID.
func (m *Machine) sortedGroups() []*group {
	out := make([]*group, 0, len(m.groups))
	for _, g := range m.groups {
		out = append(out, g)
	}
	sortGroups(out)
	return out
}
