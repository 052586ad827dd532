package assign

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// Simple is for share groups: a partition may have several members. If there are more members than partitions, all partitions have the same number of
// members, else each member gets its part of them. What a member has it keeps as far as that goes. Only the partitions in Topic.Ready are given to
// somebody who does not have them. Kafka: SimpleAssignor.
//
// Kafka goes through hash maps, and gives partitions to members in that order. javaOrder repeats it.
func Simple(topics []Topic, members []Member) []Partitions {
	if len(members) == 0 {
		return nil
	}
	s := &sharing{topics: topics, members: members, given: make([][]place, len(members))}
	for i := range members {
		if !slices.Equal(members[i].Topics, members[0].Topics) {
			s.assignByTopic()
			return s.result()
		}
	}
	if len(members[0].Topics) > 0 {
		s.assignTogether()
	}
	return s.result()
}

// place is a partition, by the index of its topic.
type place struct{ topic, partition int32 }

// sharing is one run of Simple.
type sharing struct {
	topics  []Topic
	members []Member
	given   [][]place // by member
}

// assignTogether shares all partitions at once, as all members are subscribed to the same topics.
func (s *sharing) assignTogether() {
	r := newRound(len(s.members))
	for _, t := range s.members[0].Topics {
		r.target = append(r.target, s.readyPlaces(t)...)
	}
	for i := range s.members {
		r.subscribed = append(r.subscribed, int32(i))
		for _, t := range s.members[i].Topics {
			for _, p := range s.members[i].Has.Of(s.topics[t].ID) {
				r.has(int32(i), place{t, p})
			}
		}
	}
	r.hash = func(p place) uint32 { return 31*hashOfID(s.topics[p.topic].ID) + uint32(p.partition) }
	r.run()
	s.give(r)
}

// assignByTopic shares the partitions of each topic among those who are subscribed to it. Topics that nobody is subscribed to stay with who has them:
// they are taken away when the member takes its next step.
func (s *sharing) assignByTopic() {
	for t := range s.topics {
		r := newRound(len(s.members))
		r.target = s.readyPlaces(int32(t))
		for i := range s.members {
			if _, ok := slices.BinarySearch(s.members[i].Topics, int32(t)); ok {
				r.subscribed = append(r.subscribed, int32(i))
			}
			for _, p := range s.members[i].Has.Of(s.topics[t].ID) {
				r.has(int32(i), place{int32(t), p})
			}
		}
		if r.hash = func(p place) uint32 { return uint32(p.partition) }; len(r.subscribed) > 0 {
			r.run()
		}
		s.give(r)
	}
}

// readyPlaces are the partitions of a topic that may be given to members.
func (s *sharing) readyPlaces(t int32) []place {
	out := make([]place, len(s.topics[t].Ready))
	for i, p := range s.topics[t].Ready {
		out[i] = place{t, p}
	}
	return out
}

func (s *sharing) give(r *round) {
	for i, places := range r.byMember {
		s.given[i] = append(s.given[i], places...)
	}
}

func (s *sharing) result() []Partitions {
	out := make([]Partitions, len(s.members))
	for i, places := range s.given {
		slices.SortFunc(places, func(a, b place) int {
			return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
		})
		for _, p := range places {
			id := s.topics[p.topic].ID
			if n := len(out[i]); n == 0 || out[i][n-1].Topic != id {
				out[i] = append(out[i], TopicPartitions{Topic: id})
			}
			last := &out[i][len(out[i])-1]
			last.Partitions = append(last.Partitions, p.partition)
		}
		if out[i].Equal(s.members[i].Has) {
			out[i] = s.members[i].Has
		}
	}
	return out
}

// round shares some partitions among some members. Kafka: SimpleHomogeneousAssignmentBuilder, and TopicAssignmentPartialBuilder of its neighbour.
type round struct {
	target     []place
	subscribed []int32 // members, as indexes
	hash       func(place) uint32

	sharing    int       // how many members each partition is to have
	quota      []int     // how many partitions each member is to have
	byMember   [][]place // in the order in which they were given
	byPlace    map[place][]int32
	had        map[place]int // how many members had it before
	placeOrder []place       // keys of byPlace, in the order in which they came
}

func newRound(members int) *round {
	return &round{quota: make([]int, members), byMember: make([][]place, members), byPlace: map[place][]int32{}, had: map[place]int{}}
}

// has notes what a member had before.
func (r *round) has(member int32, p place) {
	r.know(p)
	r.byPlace[p], r.byMember[member] = append(r.byPlace[p], member), append(r.byMember[member], p)
	r.had[p]++
}

func (r *round) know(p place) {
	if _, ok := r.byPlace[p]; !ok {
		r.byPlace[p], r.placeOrder = nil, append(r.placeOrder, p)
	}
}

func (r *round) run() {
	r.setQuotas()
	for m := range r.byMember {
		r.takeAbove(int32(m))
	}
	for _, p := range r.placeOrder {
		r.takeShared(p)
	}
	for _, p := range r.target {
		r.know(p)
	}
	r.giveRest()
}

// setQuotas has the partitions' places for members add up to those of members for partitions.
func (r *round) setQuotas() {
	if len(r.target) == 0 || len(r.subscribed) == 0 {
		return
	}
	n, members := len(r.target), len(r.subscribed)
	r.sharing = (members + n - 1) / n
	each := float64(r.sharing*n) / float64(members)
	for i, m := range r.subscribed {
		r.quota[m] = int(math.Ceil(each*float64(i+1))) - int(math.Ceil(each*float64(i)))
	}
}

// takeAbove takes from a member what is above its quota.
func (r *round) takeAbove(m int32) {
	more := len(r.byMember[m]) - r.quota[m]
	if more <= 0 {
		return
	}
	for _, i := range javaOrder(len(r.byMember[m]), capacityOf(0), func(i int) uint32 { return r.hash(r.byMember[m][i]) })[:more] {
		p := r.byMember[m][i]
		r.byPlace[p] = slices.DeleteFunc(r.byPlace[p], func(x int32) bool { return x == m })
		r.byMember[m][i].partition = -1
	}
	r.byMember[m] = slices.DeleteFunc(r.byMember[m], func(p place) bool { return p.partition < 0 })
}

// takeShared takes a partition from members if too many have it.
func (r *round) takeShared(p place) {
	holders := r.byPlace[p]
	more := len(holders) - r.sharing
	if more <= 0 {
		return
	}
	taken := map[int32]bool{}
	for _, i := range javaOrder(len(holders), capacityOf(r.had[p]), func(i int) uint32 { return uint32(holders[i]) })[:more] {
		taken[holders[i]] = true
		r.byMember[holders[i]] = slices.DeleteFunc(r.byMember[holders[i]], func(x place) bool { return x == p })
	}
	r.byPlace[p] = slices.DeleteFunc(holders, func(m int32) bool { return taken[m] })
}

// giveRest goes round the members that have less than their quota, while it goes once through the partitions.
func (r *round) giveRest() {
	var unfilled []int32
	for _, m := range r.subscribed {
		if len(r.byMember[m]) < r.quota[m] {
			unfilled = append(unfilled, m)
		}
	}
	next, gave := 0, false
	slices.Reverse(r.placeOrder) // Kafka puts them in with computeIfAbsent, which puts what is new before the others of its bucket
	order := javaOrder(len(r.placeOrder), capacityFor(len(r.target)), func(i int) uint32 { return r.hash(r.placeOrder[i]) })
	for _, i := range order {
		p := r.placeOrder[i]
		for len(unfilled) > 0 && len(r.byPlace[p]) < r.sharing {
			if next == len(unfilled) {
				if !gave {
					break // they all have this one
				}
				next, gave = 0, false
			}
			m := unfilled[next]
			next++
			if slices.Contains(r.byPlace[p], m) {
				continue
			}
			gave = true
			r.byPlace[p], r.byMember[m] = append(r.byPlace[p], m), append(r.byMember[m], p)
			if len(r.byMember[m]) >= r.quota[m] {
				next--
				unfilled = slices.Delete(unfilled, next, next+1)
			}
		}
	}
}

// capacityOf is how many buckets Java's hash maps have, at least, when there were so many elements in them.
func capacityOf(elements int) int { return max(16, elements*4/3) }

// capacityFor is what Kafka asks for if it knows how many elements there will be.
func capacityFor(elements int) int { return int(float32(elements+1)/0.75 + 1) }

// javaOrder is the order in which a java.util.HashMap iterates over n elements that were put into it one after the other: by bucket, and within a
// bucket in the order in which they came. The buckets are a power of two, and at least a third more than the elements.
func javaOrder(n, capacity int, hash func(i int) uint32) []int {
	buckets := 1
	for buckets < capacity || n*4 > buckets*3 {
		buckets *= 2
	}
	order, at := make([]int, n), make([]uint32, n)
	for i := range order {
		h := hash(i)
		order[i], at[i] = i, (h^h>>16)&uint32(buckets-1)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(at[a], at[b]) })
	return order
}

// hashOfID is Java's hash code of a topic's id.
func hashOfID(id [16]byte) uint32 {
	x := binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
	return uint32(x>>32) ^ uint32(x)
}
