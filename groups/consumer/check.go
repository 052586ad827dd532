package consumer

import (
	"fmt"
	"maps"
	"time"

	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// Invariant checks and helpers for tests.

// Check verifies the group's invariants, and calls timer for each timer that the group expects.
func (g *Group) Check(timer func(key string, at time.Time)) error {
	if g.search != nil {
		timer(searchTimer+g.id, g.search.at)
	}
	static := 0
	for i, mb := range g.order {
		for _, x := range []*machine.Session{&mb.session, &mb.rebalance, &mb.join, &mb.sync} {
			timer(x.Key, x.TimerAt)
		}
		if mb.instance != nil {
			static++
		}
		if err := g.checkMember(i, mb); err != nil {
			return fmt.Errorf("member %s: %w", mb.id, err)
		}
	}
	if len(g.order) != len(g.members) || static != len(g.static) || g.targetEpoch > g.epoch {
		return fmt.Errorf("inconsistent group state: %d/%d members, %d/%d static ones, group epoch %d, assignment epoch %d", len(g.order), len(g.members), static, len(g.static), g.epoch, g.targetEpoch)
	}
	return g.checkSubscribers()
}

func (g *membership) checkMember(i int, mb *member) error {
	switch {
	case g.members[mb.id] != mb || i > 0 && g.order[i-1].id >= mb.id:
		return fmt.Errorf("the member is indexed incorrectly")
	case mb.instance != nil && g.static[*mb.instance] != mb:
		return fmt.Errorf("it is not found by instance id")
	case mb.session.TimerAt.IsZero():
		return fmt.Errorf("it has no session")
	case (mb.state == unrevoked) != (len(mb.revoking) > 0) && mb.epoch != epochs.Away:
		return fmt.Errorf("state %d is inconsistent with the pending revocations %v", mb.state, mb.revoking)
	}
	for _, h := range []assignment{mb.assigned, mb.revoking} {
		for _, t := range h {
			for _, p := range t.partitions {
				if owner := g.owners[t.topic][p]; owner != mb {
					return fmt.Errorf("partition %x/%d is recorded as owned by %v", t.topic[:4], p, owner)
				}
			}
		}
	}
	return nil
}

func (g *membership) checkSubscribers() error {
	want := map[string]int{}
	members := map[string]int{}
	for _, mb := range g.order {
		for _, name := range mb.topics {
			want[name]++
		}
		members[mb.subscription.pattern]++
	}
	for text, p := range g.patterns {
		if p.matches != nil {
			for _, name := range p.matches.topics {
				want[name]++
			}
		}
		if p.members != members[text] || p.members == 0 && p.matches == nil {
			return fmt.Errorf("%d members are subscribed to %q, but the stored count is %d", members[text], text, p.members)
		}
	}
	if !maps.Equal(want, g.subscribers) {
		return fmt.Errorf("subscriber counts are %v, but a recount gives %v", want, g.subscribers)
	}
	return nil
}
