package assign

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// Simple is the assignor for share groups, in which several members may share a partition. If there are more members
// than partitions, every partition gets the same number of members. Otherwise the partitions are divided evenly among
// the members. Members keep their partitions where possible. Only partitions in Topic.Ready are newly assigned. Kafka:
// SimpleAssignor.
//
// Kafka's result depends on the iteration order of its hash maps, which javaOrder reproduces.
func Simple(topics []Topic, members []Member) []Partitions {
	if len(members) == 0 {
		return nil
	}
	s := &simpleAssignor{topics: topics, members: members, assigned: make([][]topicPartition, len(members))}
	for i := range members {
		if !slices.Equal(members[i].Topics, members[0].Topics) {
			s.assignHeterogeneous()
			return s.result()
		}
	}
	if len(members[0].Topics) > 0 {
		s.assignHomogeneous()
	}
	return s.result()
}

// topicPartition identifies a partition by the index of its topic.
type topicPartition struct{ topic, partition int32 }

// simpleAssignor is the state of one call of Simple.
type simpleAssignor struct {
	topics   []Topic
	members  []Member
	assigned [][]topicPartition // by member
}

// assignHomogeneous distributes all partitions together. It requires that all members have the same subscription.
func (s *simpleAssignor) assignHomogeneous() {
	d := newDistribution(len(s.members))
	for _, t := range s.members[0].Topics {
		d.target = append(d.target, s.readyPartitions(t)...)
	}
	for i := range s.members {
		d.subscribed = append(d.subscribed, int32(i))
		for _, t := range s.members[i].Topics {
			for _, p := range s.members[i].Has.Of(s.topics[t].ID) {
				d.addPrevious(int32(i), topicPartition{t, p})
			}
		}
	}
	d.hash = func(p topicPartition) uint32 { return 31*hashOfID(s.topics[p.topic].ID) + uint32(p.partition) }
	d.run()
	s.collect(d)
}

// assignHeterogeneous distributes each topic's partitions among its subscribers. Partitions of a topic without
// subscribers stay with their members, and are removed when those members next reconcile.
func (s *simpleAssignor) assignHeterogeneous() {
	for t := range s.topics {
		d := newDistribution(len(s.members))
		d.target = s.readyPartitions(int32(t))
		for i := range s.members {
			if _, ok := slices.BinarySearch(s.members[i].Topics, int32(t)); ok {
				d.subscribed = append(d.subscribed, int32(i))
			}
			for _, p := range s.members[i].Has.Of(s.topics[t].ID) {
				d.addPrevious(int32(i), topicPartition{int32(t), p})
			}
		}
		if d.hash = func(p topicPartition) uint32 { return uint32(p.partition) }; len(d.subscribed) > 0 {
			d.run()
		}
		s.collect(d)
	}
}

// readyPartitions returns the assignable partitions of a topic.
func (s *simpleAssignor) readyPartitions(t int32) []topicPartition {
	out := make([]topicPartition, len(s.topics[t].Ready))
	for i, p := range s.topics[t].Ready {
		out[i] = topicPartition{t, p}
	}
	return out
}

func (s *simpleAssignor) collect(d *distribution) {
	for i, partitions := range d.byMember {
		s.assigned[i] = append(s.assigned[i], partitions...)
	}
}

func (s *simpleAssignor) result() []Partitions {
	out := make([]Partitions, len(s.members))
	for i, partitions := range s.assigned {
		slices.SortFunc(partitions, func(a, b topicPartition) int {
			return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
		})
		for _, p := range partitions {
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

// distribution distributes a set of partitions among a set of members. Kafka: SimpleHomogeneousAssignmentBuilder and
// SimpleHeterogeneousAssignmentBuilder.TopicAssignmentPartialBuilder.
type distribution struct {
	target     []topicPartition
	subscribed []int32 // member indexes
	hash       func(topicPartition) uint32

	sharing        int                // desired number of members per partition
	quota          []int              // desired number of partitions of each member
	byMember       [][]topicPartition // in order of assignment
	byPartition    map[topicPartition][]int32
	previousCount  map[topicPartition]int // number of previous members of each partition
	partitionOrder []topicPartition       // keys of byPartition, in insertion order
}

func newDistribution(members int) *distribution {
	return &distribution{quota: make([]int, members), byMember: make([][]topicPartition, members), byPartition: map[topicPartition][]int32{}, previousCount: map[topicPartition]int{}}
}

// addPrevious records that a partition was previously assigned to a member.
func (d *distribution) addPrevious(member int32, p topicPartition) {
	d.addPartition(p)
	d.byPartition[p], d.byMember[member] = append(d.byPartition[p], member), append(d.byMember[member], p)
	d.previousCount[p]++
}

func (d *distribution) addPartition(p topicPartition) {
	if _, ok := d.byPartition[p]; !ok {
		d.byPartition[p], d.partitionOrder = nil, append(d.partitionOrder, p)
	}
}

func (d *distribution) run() {
	d.setQuotas()
	for m := range d.byMember {
		d.revokeOverQuota(int32(m))
	}
	for _, p := range d.partitionOrder {
		d.revokeOvershared(p)
	}
	for _, p := range d.target {
		d.addPartition(p)
	}
	d.assignRemaining()
}

// setQuotas sets the desired sharing and the member quotas, so that the quotas add up to sharing times the number of
// partitions.
func (d *distribution) setQuotas() {
	if len(d.target) == 0 || len(d.subscribed) == 0 {
		return
	}
	n, members := len(d.target), len(d.subscribed)
	d.sharing = (members + n - 1) / n
	each := float64(d.sharing*n) / float64(members)
	for i, m := range d.subscribed {
		d.quota[m] = int(math.Ceil(each*float64(i+1))) - int(math.Ceil(each*float64(i)))
	}
}

// revokeOverQuota removes the partitions that exceed a member's quota.
func (d *distribution) revokeOverQuota(m int32) {
	excess := len(d.byMember[m]) - d.quota[m]
	if excess <= 0 {
		return
	}
	for _, i := range javaOrder(len(d.byMember[m]), capacityOf(0), func(i int) uint32 { return d.hash(d.byMember[m][i]) })[:excess] {
		p := d.byMember[m][i]
		d.byPartition[p] = slices.DeleteFunc(d.byPartition[p], func(x int32) bool { return x == m })
		d.byMember[m][i].partition = -1
	}
	d.byMember[m] = slices.DeleteFunc(d.byMember[m], func(p topicPartition) bool { return p.partition < 0 })
}

// revokeOvershared removes members from a partition that has too many.
func (d *distribution) revokeOvershared(p topicPartition) {
	holders := d.byPartition[p]
	excess := len(holders) - d.sharing
	if excess <= 0 {
		return
	}
	revoked := map[int32]bool{}
	for _, i := range javaOrder(len(holders), capacityOf(d.previousCount[p]), func(i int) uint32 { return uint32(holders[i]) })[:excess] {
		revoked[holders[i]] = true
		d.byMember[holders[i]] = slices.DeleteFunc(d.byMember[holders[i]], func(x topicPartition) bool { return x == p })
	}
	d.byPartition[p] = slices.DeleteFunc(holders, func(m int32) bool { return revoked[m] })
}

// assignRemaining iterates once over the partitions, and fills them round robin with the members that are below their
// quota.
func (d *distribution) assignRemaining() {
	var unfilled []int32
	for _, m := range d.subscribed {
		if len(d.byMember[m]) < d.quota[m] {
			unfilled = append(unfilled, m)
		}
	}
	next, progressed := 0, false
	slices.Reverse(d.partitionOrder) // Kafka inserts with computeIfAbsent, which prepends to the bucket
	order := javaOrder(len(d.partitionOrder), capacityFor(len(d.target)), func(i int) uint32 { return d.hash(d.partitionOrder[i]) })
	for _, i := range order {
		p := d.partitionOrder[i]
		for len(unfilled) > 0 && len(d.byPartition[p]) < d.sharing {
			if next == len(unfilled) {
				if !progressed {
					break // every unfilled member already has this partition
				}
				next, progressed = 0, false
			}
			m := unfilled[next]
			next++
			if slices.Contains(d.byPartition[p], m) {
				continue
			}
			progressed = true
			d.byPartition[p], d.byMember[m] = append(d.byPartition[p], m), append(d.byMember[m], p)
			if len(d.byMember[m]) >= d.quota[m] {
				next--
				unfilled = slices.Delete(unfilled, next, next+1)
			}
		}
	}
}

// capacityOf returns the minimum number of buckets of a Java hash map that once held the given number of elements.
func capacityOf(elements int) int { return max(16, elements*4/3) }

// capacityFor returns the initial capacity that Kafka requests for a known number of elements.
func capacityFor(elements int) int { return int(float32(elements+1)/0.75 + 1) }

// javaOrder returns the order in which a java.util.HashMap iterates over n elements that were inserted in sequence: by
// bucket, and by insertion order within a bucket. The number of buckets is a power of two, and the load factor is at
// most 0.75.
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

// hashOfID returns Java's hash code of a topic ID.
func hashOfID(id [16]byte) uint32 {
	x := binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
	return uint32(x>>32) ^ uint32(x)
}
