package streams

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
)

// findOrAdd returns the member with the ID, and adds it if necessary. Any of a member's records may be the first to be
// replayed.
func (g *membership) findOrAdd(id string) *member {
	if mb := g.members[id]; mb != nil {
		return mb
	}
	mb := &member{id: id, current: current{previous: epochs.None}}
	g.members[id] = mb
	i, _ := slices.BinarySearchFunc(g.order, id, func(m *member, id string) int { return cmp.Compare(m.id, id) })
	g.order = slices.Insert(g.order, i, mb)
	return mb
}

func (g *membership) removeMember(id string) {
	mb := g.members[id]
	if mb == nil {
		return
	}
	g.forgetInstance(mb)
	g.release(mb)
	delete(g.members, id)
	g.order = slices.DeleteFunc(g.order, func(m *member) bool { return m == mb })
}

func (g *membership) setDescription(id string, x *description) {
	mb := g.findOrAdd(id)
	g.forgetInstance(mb)
	if mb.description, mb.cachedResponse = *x, nil; x.instance != nil {
		g.static[*x.instance] = mb
	}
}

func (g *membership) forgetInstance(mb *member) {
	if mb.instance != nil && g.static[*mb.instance] == mb {
		delete(g.static, *mb.instance)
	}
}

func (g *membership) setTarget(id string, x Tasks, exists bool) {
	if exists || g.members[id] != nil {
		mb := g.findOrAdd(id)
		mb.target, mb.hasTarget = x, exists
	}
}

func (g *membership) setCurrent(id string, x *current, exists bool) {
	if !exists && g.members[id] == nil {
		return
	}
	mb := g.findOrAdd(id)
	g.release(mb)
	mb.current, mb.cachedResponse = *x, nil
	for _, ts := range []assign.Tasks{x.assigned.Active, x.revoking.Active} {
		for _, t := range ts {
			g.owners[t] = mb
		}
	}
}

// release removes a member's active tasks from owners, except those that another member has claimed in the meantime.
func (g *membership) release(mb *member) {
	for _, ts := range []assign.Tasks{mb.assigned.Active, mb.revoking.Active} {
		for _, t := range ts {
			if g.owners[t] == mb {
				delete(g.owners, t)
			}
		}
	}
}

func (g *membership) setTopology(t *Topology) {
	g.topology, g.inputs = t, map[string]string{}
	if t != nil {
		for i := range t.Subtopologies {
			for _, name := range t.Subtopologies[i].inputs() {
				g.inputs[name] = t.Subtopologies[i].ID
			}
		}
	}
}
