package consumer

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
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
	g.forgetSubscription(mb)
	g.release(mb)
	delete(g.members, id)
	g.order = slices.DeleteFunc(g.order, func(m *member) bool { return m == mb })
}

func (g *membership) setSubscription(id string, x *subscription) {
	mb := g.findOrAdd(id)
	g.forgetSubscription(mb)
	mb.subscription = *x
	g.subscribers.Add(x.topics, 1)
	if x.pattern != "" {
		g.pattern(x.pattern).members++
	}
	if x.instance != nil {
		g.static[*x.instance] = mb
	}
}

func (g *membership) forgetSubscription(mb *member) {
	g.subscribers.Add(mb.topics, -1)
	if p := g.patterns[mb.subscription.pattern]; p != nil {
		p.members--
		g.dropUnused(mb.subscription.pattern)
	}
	if mb.instance != nil && g.static[*mb.instance] == mb {
		delete(g.static, *mb.instance)
	}
	mb.subscription = subscription{}
}

func (g *membership) setTarget(id string, x assign.Partitions, exists bool) {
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
	g.claim(mb, x.assigned)
	if !planted.Is(planted.FreeTooEarly) {
		g.claim(mb, x.revoking)
	}
}

// release removes a member's partitions from owners, except those that another member has claimed in the meantime.
func (g *membership) release(mb *member) {
	for _, h := range []assignment{mb.assigned, mb.revoking} {
		for i := range h {
			owners := g.owners[h[i].topic]
			for _, p := range h[i].partitions {
				if owners[p] == mb {
					delete(owners, p)
				}
			}
			if len(owners) == 0 {
				delete(g.owners, h[i].topic)
			}
		}
	}
}

// claim records the member as the owner of the partitions.
func (g *membership) claim(mb *member, h assignment) {
	for i := range h {
		owners := g.owners[h[i].topic]
		if owners == nil {
			owners = make(map[int32]*member, len(h[i].partitions))
			g.owners[h[i].topic] = owners
		}
		for _, p := range h[i].partitions {
			owners[p] = mb
		}
	}
}

// isFree reports whether a partition may be assigned to a member: it has no owner, or that member itself owns it,
// pending revocation.
func (g *membership) isFree(topic kafkaproto.TopicID, partition int32, to *member) bool {
	owner := g.owners[topic][partition]
	return owner == nil || owner == to || planted.Is(planted.OwnerByEpoch) && owner.epoch < g.targetEpoch
}
