package streams

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Observe returns the input for the group's diagnosis.
func (g *Group) Observe() diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.epoch, Departures: g.departures}
	if len(g.members) > 0 {
		m.Subscribed = slices.Sorted(maps.Keys(g.inputs))
	}
	for _, mb := range g.order {
		m.Members = append(m.Members, g.observeMember(mb))
	}
	return m
}

// observeMember lists the input partitions of the member's active tasks. Standby tasks read only changelogs, and commit nothing.
func (g *Group) observeMember(mb *member) diagnosis.Member {
	m := diagnosis.NewMember(mb.clientID, mb.clientHost)
	if g.topology == nil {
		return m
	}
	partitions := map[string][]int32{}
	for _, task := range slices.Concat(mb.assigned.Active, mb.revoking.Active) {
		partitions[task.Subtopology] = append(partitions[task.Subtopology], task.Partition)
	}
	for i := range g.topology.Subtopologies {
		s := &g.topology.Subtopologies[i]
		if len(partitions[s.ID]) == 0 {
			continue
		}
		for _, topic := range s.inputs() {
			m.Assign(topic, partitions[s.ID])
		}
	}
	return m
}

// noteDeparture records why a member is removed.
func (g *Group) noteDeparture(s *machine.Step, mb *member, cause diagnosis.Cause) {
	g.departures.Add(s.Now, diagnosis.NewMember(mb.clientID, mb.clientHost), cause, "")
}
