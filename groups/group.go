package groups

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
)

// group is what groups of every kind have: an id, and committed offsets.
type group struct {
	id       string
	kind     kind
	topics   map[string]*topicOffsets
	deleted  bool    // its record is a tombstone; it is kept for openTxns
	openTxns []int64 // producers with an open transaction that has offsets of this group
}

// Types of groups, as ListGroups has them.
const (
	classicType  = "classic"
	consumerType = "consumer"
	shareType    = "share"
	streamsType  = "streams"
)

// newKind makes a group without members of a type.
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

// newGroup makes a group without members, which the machine doesn't know yet.
func (m *Machine) newGroup(id, typ string) *group {
	id = strings.Clone(id)
	return &group{id: id, kind: m.newKind(id, typ)}
}

// makeGroup adds a group for offsets that have no group's record.
func (m *Machine) makeGroup(id string) *group {
	g := m.newGroup(id, classicType)
	m.groups[g.id] = g
	return g
}

// removeGroup is the replay of a tombstone of a group's record. If the group still has offsets, it is a simple group from now on. If it has
// offsets in open transactions, it is kept until their markers come.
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

// sortedGroups are all groups by id.
func (m *Machine) sortedGroups() []*group {
	out := make([]*group, 0, len(m.groups))
	for _, g := range m.groups {
		out = append(out, g)
	}
	sortGroups(out)
	return out
}
