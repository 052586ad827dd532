package share

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/health/diagnosis"
)

// Observe returns the input for the group's diagnosis. It has no departures, because the other members keep reading during a rebalance.
func (g *Group) Observe() diagnosis.Membership {
	m := diagnosis.Membership{Epoch: g.epoch, Subscribed: slices.Sorted(maps.Keys(g.subscribers))}
	for _, mb := range g.Describe().Members {
		member := diagnosis.NewMember(mb.ClientID, mb.ClientHost)
		for _, t := range mb.Assigned {
			member.Assign(t.Name, t.Partitions)
		}
		m.Members = append(m.Members, member)
	}
	for _, t := range g.Partitions() {
		m.Shared = append(m.Shared, t.Name)
	}
	return m
}
