package classic

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Observe returns the input for the group's diagnosis.
func (g *Group) Observe() diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.generation, Subscribed: slices.Sorted(maps.Keys(g.subscribed)), Departures: g.departures}
	for _, mb := range g.order {
		m.Members = append(m.Members, g.observeMember(mb))
	}
	return m
}

func (g *Group) observeMember(mb *member) diagnosis.Member {
	m := diagnosis.NewMember(mb.clientID, mb.clientHost)
	var assignment kmsg.ConsumerMemberAssignment
	if !g.isConsumer() || len(mb.assignment) == 0 || assignment.ReadFrom(mb.assignment) != nil {
		return m
	}
	for _, t := range assignment.Topics {
		m.Assign(t.Topic, t.Partitions)
	}
	return m
}

// noteDeparture records why a member is removed. reason is the client's own.
func (g *Group) noteDeparture(s *machine.Step, mb *member, cause diagnosis.Cause, reason string) {
	g.departures.Add(s.Now, diagnosis.NewMember(mb.clientID, mb.clientHost), cause, reason)
}
