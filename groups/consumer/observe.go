package consumer

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// Observe returns the input for the group's diagnosis.
func (g *Group) Observe(now time.Time) diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.epoch}
	for _, mb := range g.order {
		m.Members = append(m.Members, g.observeMember(mb))
	}
	g.churn.Report(now, &m)
	return m
}

func (g *Group) observeMember(mb *member) diagnosis.Member {
	m := diagnosis.NewMember(mb.id, mb.clientID, mb.clientHost)
	m.MaxPoll = mb.rebalanceTime()
	for _, owned := range []assignment{mb.assigned, mb.revoking} {
		for _, t := range g.describeTopics(owned.partitions()) {
			m.Assign(t.Name, t.Partitions)
		}
	}
	return m
}

// noteDeparture records why a member is removed. reason is the client's own.
func (g *Group) noteDeparture(s *machine.Step, mb *member, cause diagnosis.Cause, reason string) {
	g.churn.Depart(s.Now, mb.stay, diagnosis.Departure{Member: g.observeMember(mb), Cause: cause, Reason: reason, MaxPoll: mb.rebalanceTime()})
}
