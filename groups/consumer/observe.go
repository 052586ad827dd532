package consumer

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Observe returns the input for the group's diagnosis.
func (g *Group) Observe() diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.epoch, Subscribed: slices.Sorted(maps.Keys(g.subscribers)), Departures: g.departures}
	for _, mb := range g.order {
		m.Members = append(m.Members, g.observeMember(mb))
	}
	return m
}

func (g *Group) observeMember(mb *member) diagnosis.Member {
	m := diagnosis.NewMember(mb.clientID, mb.clientHost)
	for _, owned := range []assignment{mb.assigned, mb.revoking} {
		for _, t := range g.describeTopics(owned.partitions()) {
			m.Assign(t.Name, t.Partitions)
		}
	}
	return m
}

// noteDeparture records why a member is removed. reason is the client's own.
func (g *Group) noteDeparture(s *machine.Step, mb *member, cause diagnosis.Cause, reason string) {
	g.departures.Add(s.Now, diagnosis.NewMember(mb.clientID, mb.clientHost), cause, reason)
}
