package balance

import (
	"cmp"
	"fmt"
	"slices"
)

// ReplicationFactor returns the moves that give each partition of a topic factor replicas, which must be at least 1. It only adds or
// removes replicas, keeps them on as many racks as possible, and evens out the brokers' shares. It fails if there are too few brokers.
func ReplicationFactor(c Cluster, topic string, factor int) ([]Move, error) {
	s := newState(c)
	load := map[*broker]int{}
	for _, b := range s.order {
		load[b] = len(b.parts)
	}
	for _, p := range s.parts {
		if p.Topic != topic {
			continue
		}
		// The broker that suits p better is the lesser one.
		compare := func(a, b *broker) int {
			return cmp.Or(compareBools(!a.counts(), !b.counts()), compareBools(a != p.on[0], b != p.on[0]), compareBools(p.sharesRack(a), p.sharesRack(b)),
				compareBools(a.overfull(p.Bytes), b.overfull(p.Bytes)), cmp.Compare(load[a], load[b]))
		}
		for len(p.on) < factor {
			free := slices.DeleteFunc(slices.Clone(s.order), func(b *broker) bool { return !b.takes() || slices.Contains(p.on, b) })
			if len(free) == 0 {
				return nil, fmt.Errorf("replication factor %d exceeds the %d brokers available for partition %d", factor, len(p.on), p.Number)
			}
			best := slices.MinFunc(free, compare)
			load[best]++
			p.on = append(p.on, best)
			p.now = append(p.now, best.ID)
		}
		for len(p.on) > factor {
			i := slices.Index(p.on, slices.MaxFunc(p.on, compare))
			load[p.on[i]]--
			p.on = slices.Delete(p.on, i, i+1)
			p.now = slices.Delete(p.now, i, i+1)
		}
		p.because(Live, fmt.Sprintf("replication factor %d", factor))
	}
	return s.moves(), nil
}

// sharesRack reports whether another broker on b's rack has a replica of p.
func (p *part) sharesRack(b *broker) bool {
	return b.Rack != "" && slices.ContainsFunc(p.on, func(o *broker) bool { return o != b && o.Rack == b.Rack })
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
