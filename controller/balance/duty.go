package balance

import (
	"fmt"
	"slices"
)

// Hard goals: records are at risk, or an operator is waiting. They may also move recently reassigned partitions.

// replaceDead makes replicas of dead brokers elsewhere, also against a move that goes on: one to a broker that has died would never end.
func (s *state) replaceDead() {
	for _, p := range s.parts {
		for _, id := range slices.Clone(p.now) {
			if b := s.brokers[id]; b.Dead {
				s.leave(p, b, Live, fmt.Sprintf("broker %d is dead", id), func(*broker) bool { return true })
			}
		}
	}
}

// emptyDrained takes all replicas from drained brokers. It leaves one that would not find a broker on as good a rack. A growing
// topic loses the replica if no broker is left for it.
func (s *state) emptyDrained() {
	for _, p := range s.parts {
		if p.Moving {
			continue
		}
		for _, id := range slices.Clone(p.now) {
			b := s.brokers[id]
			if !b.Drained || b.Dead {
				continue
			}
			racks := p.spread()
			s.leave(p, b, Drained, fmt.Sprintf("broker %d is drained", id), func(to *broker) bool { return p.spreadWith(id, to) >= racks })
		}
	}
}

// leave moves the replica of p that is on b to the best broker, or notes why that can't be.
func (s *state) leave(p *part, b *broker, goal Goal, reason string, may func(*broker) bool) {
	why := ""
	to := s.target(p, b.ID, may)
	switch {
	case !slices.ContainsFunc(p.now, func(id int32) bool { return !s.brokers[id].Down }):
		why = "all replicas are offline"
	case p.Leaderless:
		why = "it has no leader to copy from"
	case to == nil && s.target(p, b.ID, func(*broker) bool { return true }) != nil:
		why = "every other eligible broker is on a rack that already has a replica"
	case to == nil && goal == Drained && p.Growing && s.mayShrink(p):
		s.drop(p, b, goal, reason+", and no other broker lacks a replica")
		return
	case to == nil:
		why = "every other eligible broker already has a replica"
	default:
		s.replace(p, b.ID, to.ID, goal, reason)
		return
	}
	s.stuck = append(s.stuck, Stuck{Topic: p.Topic, Partition: p.Number, Broker: b.ID, Reason: why})
}

// mayShrink reports whether p has a replica on a running broker that stays, and on every broker that could take one. A broker that is only
// down counts, so that an outage during a drain does not cost a replica.
func (s *state) mayShrink(p *part) bool {
	lacksReplica := func(b *broker) bool { return !b.Dead && !b.Drained && !b.Cordoned && !slices.Contains(p.on, b) }
	return slices.ContainsFunc(p.on, (*broker).counts) && !slices.ContainsFunc(s.order, lacksReplica)
}

// spreadOverRacks moves one of two replicas that share a rack where there is a rack without any.
func (s *state) spreadOverRacks() {
	for _, p := range s.parts {
		for !p.Moving && !p.Leaderless && p.spread() < min(len(p.now), s.racks) {
			from, to := s.toAnotherRack(p)
			if to == nil {
				break
			}
			s.replace(p, from, to.ID, Racks, fmt.Sprintf("two replicas are on rack %q, and none on %q", s.brokers[from].Rack, to.Rack))
		}
	}
}

// toAnotherRack finds the replica that should leave its rack, rather not the preferred leader, and a broker on a rack that p does not use.
func (s *state) toAnotherRack(p *part) (int32, *broker) {
	racks := p.spread()
	for _, from := range slices.Backward(p.now) {
		if s.brokers[from].Down {
			continue // it is not known whether it stays
		}
		if to := s.target(p, from, func(b *broker) bool { return p.spreadWith(from, b) > racks }); to != nil {
			return from, to
		}
	}
	return none, nil
}
