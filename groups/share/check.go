package share

import (
	"fmt"
	"maps"
	"time"
)

// Invariant checks and helpers for tests.

// Check verifies the group's invariants, and calls timer for each timer that the group expects.
func (g *Group) Check(timer func(key string, at time.Time)) error {
	timer(retryTimer+g.id, g.retryAt)
	timer(waitTimer+g.id, g.wakeAt)
	want := map[string]int{}
	for i, mb := range g.order {
		timer(mb.session.Key, mb.session.TimerAt)
		switch {
		case g.members[mb.id] != mb || i > 0 && g.order[i-1].id >= mb.id:
			return fmt.Errorf("member %s is indexed incorrectly", mb.id)
		case mb.session.TimerAt.IsZero():
			return fmt.Errorf("member %s has no session", mb.id)
		}
		for _, name := range mb.topics {
			want[name]++
		}
	}
	if len(g.order) != len(g.members) || g.targetEpoch > g.epoch || !maps.Equal(want, g.subscribers) {
		return fmt.Errorf("inconsistent group state: %d/%d members, group epoch %d, assignment epoch %d, subscribers %v, counted %v", len(g.order), len(g.members), g.epoch, g.targetEpoch, want, g.subscribers)
	}
	return nil
}
