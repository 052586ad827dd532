package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// streamsProtocol is the assignor of Kafka Streams.
const streamsProtocol = "stream"

// Observe returns the input for the group's diagnosis.
func (g *Group) Observe(now time.Time) diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.generation, Restores: g.protocol != nil && *g.protocol == streamsProtocol}
	for _, mb := range g.order {
		m.Members = append(m.Members, g.observeMember(mb))
	}
	g.churn.Report(now, &m)
	return m
}

func (g *Group) observeMember(mb *member) diagnosis.Member {
	m := diagnosis.NewMember(mb.id, mb.clientID, mb.clientHost)
	m.MaxPoll = mb.rebalanceTimeout
	var assignment kmsg.ConsumerMemberAssignment
	if !g.isConsumer() || len(mb.assignment) == 0 || assignment.ReadFrom(mb.assignment) != nil {
		return m
	}
	for _, t := range assignment.Topics {
		m.Assign(t.Topic, t.Partitions)
	}
	return m
}

// noteDeparture records why a member causes a rebalance. reason is the client's own.
func (g *Group) noteDeparture(s *machine.Step, mb *member, cause diagnosis.Cause, reason string) {
	g.churn.Depart(s.Now, mb.stay, diagnosis.Departure{Member: g.observeMember(mb), Cause: cause, Reason: reason, MaxPoll: mb.rebalanceTimeout})
}
