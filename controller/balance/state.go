package balance

import (
	"cmp"
	"hash/crc32"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// fullest is how much of a disk may be used, in percent, before the goal Disks moves something away.
const fullest = 80

// state is the cluster as it will be after the moves planned so far.
type state struct {
	brokers map[int32]*broker
	order   []*broker // by id
	parts   []*part   // internal topics first, then by name and number
	stuck   []Stuck
	changed bool // since the pass began
	racks   int  // with a broker that may get replicas
}

type broker struct {
	Broker
	parts   []*part // that have a replica here, in the order of their ranks
	leaders int     // of which this is the preferred leader
	bytes   int64
}

// takes returns true if the broker may get replicas.
func (b *broker) takes() bool { return !b.Down && !b.Dead && !b.Drained && !b.Cordoned }

// counts returns true if the broker's share is compared with that of others.
func (b *broker) counts() bool { return !b.Down && !b.Dead && !b.Drained }

// overfull returns true if the disks are too full with more bytes on them.
func (b *broker) overfull(more int64) bool {
	return b.Size > 0 && float64(b.Used+more) > float64(b.Size)*fullest/100
}

type part struct {
	Partition
	size    int64  // Bytes, rounded down so that those of a topic's partitions are mostly equal
	scatter uint32 // the order among equal sizes
	rank    int    // by both: the smaller, the cheaper to copy
	now     []int32
	on      []*broker // those of now
	goal    Goal
	reasons []string
}

// sizeBits is how many binary digits of a size count: it is up to 6% too low.
const sizeBits = 5

func roughly(bytes int64) int64 {
	dropped := max(bits.Len64(uint64(bytes))-sizeBits, 0)
	return bytes >> dropped << dropped
}

// scatterOf orders partitions so that each stretch of the order has an equal part of every topic, with numbers far from each other. In the order
// of names and numbers a new broker would get whole topics, with all their traffic, and nothing of others.
func scatterOf(p Partition) uint32 {
	const goldenRatio = 0x9e3779b9 // of 2^32; its multiples fill the range most evenly
	return crc32.ChecksumIEEE([]byte(p.Topic)) + uint32(p.Number)*goldenRatio
}

func compareSizes(a, b *part) int {
	return cmp.Or(cmp.Compare(a.size, b.size), cmp.Compare(a.scatter, b.scatter))
}

func newState(c Cluster) *state {
	s := &state{brokers: map[int32]*broker{}}
	for _, b := range c.Brokers {
		s.brokers[b.ID] = &broker{Broker: b}
	}
	for _, p := range c.Partitions {
		item := &part{Partition: p, size: roughly(p.Bytes), scatter: scatterOf(p), now: slices.Clone(p.Replicas)}
		s.parts = append(s.parts, item)
		item.on = make([]*broker, len(p.Replicas))
		for i, id := range p.Replicas {
			b := s.brokers[id]
			if b == nil {
				b = &broker{Broker: Broker{ID: id, Down: true, Dead: true}}
				s.brokers[id] = b
			}
			item.on[i] = b
			b.parts = append(b.parts, item)
			b.bytes += p.Bytes
			if i == 0 {
				b.leaders++
			}
		}
	}
	s.order = slices.SortedFunc(maps.Values(s.brokers), func(a, b *broker) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortStableFunc(s.parts, func(a, b *part) int {
		if a.Internal != b.Internal {
			return map[bool]int{true: -1, false: 1}[a.Internal]
		}
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
	for rank, p := range slices.SortedStableFunc(slices.Values(s.parts), compareSizes) {
		p.rank = rank
	}
	racks := map[string]bool{}
	for _, b := range s.order {
		slices.SortFunc(b.parts, compareRanks)
		if b.takes() {
			racks[b.Rack] = true
		}
	}
	s.racks = len(racks)
	return s
}

// spread returns on how many racks a partition is, dead brokers not counted.
func (p *part) spread() int { return p.spreadWith(none, nil) }

// spreadWith returns on how many racks it would be with another broker in the place of one.
func (p *part) spreadWith(from int32, to *broker) int {
	var seen [8]string // of the racks; more replicas than that are rare, and only cost memory
	racks := seen[:0]
	for i, b := range p.on {
		if p.now[i] == from {
			b = to
		}
		if !b.Dead && !slices.Contains(racks, b.Rack) {
			racks = append(racks, b.Rack)
		}
	}
	return len(racks)
}

// none stands for no broker.
const none int32 = -1

// target returns the best broker for the replica of p that is on from, nil if there is none: it spreads p over as many racks as possible, has
// room, and has the fewest replicas.
func (s *state) target(p *part, from int32, may func(*broker) bool) *broker {
	var best *broker
	for _, b := range s.order {
		if !b.takes() || slices.Contains(p.now, b.ID) || !may(b) {
			continue
		}
		if best == nil || s.compareTargets(p, from, b, best) < 0 {
			best = b
		}
	}
	return best
}

func (s *state) compareTargets(p *part, from int32, a, b *broker) int {
	full := func(t *broker) int {
		if t.overfull(p.Bytes) {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(p.spreadWith(from, b), p.spreadWith(from, a)), cmp.Compare(full(a), full(b)),
		cmp.Compare(len(a.parts), len(b.parts)), cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.ID, b.ID))
}

// replace moves a replica of p from one broker to another. It keeps its place in the order, and with it the leadership.
func (s *state) replace(p *part, from, to int32, goal Goal, reason string) {
	s.changed = true
	at := slices.Index(p.now, from)
	a, b := s.brokers[from], s.brokers[to]
	p.now[at], p.on[at] = to, b
	i, _ := slices.BinarySearchFunc(a.parts, p, compareRanks)
	a.parts = slices.Delete(a.parts, i, i+1)
	i, _ = slices.BinarySearchFunc(b.parts, p, compareRanks)
	b.parts = slices.Insert(b.parts, i, p)
	a.bytes, a.Used = a.bytes-p.Bytes, a.Used-p.Bytes
	b.bytes, b.Used = b.bytes+p.Bytes, b.Used+p.Bytes
	if at == 0 {
		a.leaders--
		b.leaders++
	}
	p.because(goal, reason)
}

// drop removes the replica of p that is on b.
func (s *state) drop(p *part, b *broker, goal Goal, reason string) {
	s.changed = true
	at := slices.Index(p.on, b)
	p.now = slices.Delete(p.now, at, at+1)
	p.on = slices.Delete(p.on, at, at+1)
	i, _ := slices.BinarySearchFunc(b.parts, p, compareRanks)
	b.parts = slices.Delete(b.parts, i, i+1)
	b.bytes -= p.Bytes
	b.Used -= p.Bytes
	if at == 0 {
		b.leaders--
		p.on[0].leaders++
	}
	p.because(goal, reason)
}

// prefer makes a replica of p the preferred leader, in exchange with the one that is.
func (s *state) prefer(p *part, id int32, reason string) {
	s.changed = true
	s.brokers[p.now[0]].leaders--
	s.brokers[id].leaders++
	at := slices.Index(p.now, id)
	p.now[0], p.now[at] = p.now[at], p.now[0]
	p.on[0], p.on[at] = p.on[at], p.on[0]
	p.because(Even, reason)
}

func compareRanks(a, b *part) int { return cmp.Compare(a.rank, b.rank) }

func (p *part) because(goal Goal, reason string) {
	if p.goal == 0 {
		p.goal = goal
	}
	if len(p.reasons) == 0 || goal < Even {
		p.reasons = append(p.reasons, reason)
	}
}

// moves returns what differs from the cluster as it is.
func (s *state) moves() []Move {
	var list []Move
	for _, p := range s.parts {
		if slices.Equal(p.now, p.Replicas) {
			continue
		}
		m := Move{Topic: p.Topic, Partition: p.Number, From: p.Replicas, To: p.now, Goal: p.goal, Reason: strings.Join(p.reasons, "; ")}
		for _, id := range p.now {
			if !slices.Contains(p.Replicas, id) {
				m.Bytes += p.Bytes
			}
		}
		list = append(list, m)
	}
	slices.SortStableFunc(list, compareMoves)
	return list
}

// sameSet returns true if two lists without duplicates have the same members.
func sameSet(a, b []int32) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(id int32) bool { return !slices.Contains(b, id) })
}
