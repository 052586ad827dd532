package controller

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// ring places replicas, like Kafka's StripedReplicaPlacer. The active brokers form a ring in which the racks alternate,
// and the seed determines the starting point.
//
// Leaders are assigned round robin. A partition's followers come later in the ring, on racks that the partition does
// not use yet, at a distance that grows by one with each pass around the ring. So leaders are spread evenly, and the
// followers of one broker's partitions are not all on the same neighbor. Fenced brokers get replicas only if there are
// too few active ones.
type ring struct {
	brokers []rackedBroker
	active  int // brokers[:active] are active, the others are fenced
	racks   int
	next    int
	drained int // the number of brokers that are excluded because they are drained
}

type rackedBroker struct {
	id   int32
	rack string
}

func newRing(img *Image, seed uint64) *ring {
	r := &random{seed}
	var active, fenced []rackedBroker
	drained, numDrained := img.DrainedBrokers(), 0
	for b := range img.Brokers() {
		if drained[b.ID] {
			numDrained++
			continue
		}
		if img.Cordoned(b.ID) {
			continue
		}
		s := rackedBroker{id: b.ID}
		if b.Rack != nil {
			s.rack = *b.Rack
		}
		if b.Active() {
			active = append(active, s)
		} else {
			fenced = append(fenced, s)
		}
	}
	order, racks := interleave(active, r)
	fencedOrder, _ := interleave(fenced, r)
	ring := &ring{brokers: append(order, fencedOrder...), active: len(active), racks: racks, drained: numDrained}
	if ring.active > 0 {
		ring.next = r.below(ring.active)
	}
	return ring
}

// interleave shuffles the brokers of each rack, and then alternates between the racks, larger ones first. It also
// returns the number of racks.
func interleave(brokers []rackedBroker, r *random) ([]rackedBroker, int) {
	byRack := map[string][]rackedBroker{}
	for _, b := range brokers {
		byRack[b.rack] = append(byRack[b.rack], b)
	}
	racks := make([][]rackedBroker, 0, len(byRack))
	for _, members := range byRack {
		racks = append(racks, members)
	}
	slices.SortFunc(racks, func(a, b []rackedBroker) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a[0].rack, b[0].rack))
	})
	for _, members := range racks {
		r.shuffle(members)
	}
	order := make([]rackedBroker, 0, len(brokers))
	for pass := 0; len(order) < len(brokers); pass++ {
		for _, members := range racks {
			if pass < len(members) {
				order = append(order, members[pass])
			}
		}
	}
	return order, len(racks)
}

// place chooses factor brokers for each of n partitions. Errors: INVALID_REPLICATION_FACTOR.
func (r *ring) place(n, factor int) ([][]int32, error) {
	bad, drained := kafkaproto.ErrInvalidReplicationFactor, ""
	if r.drained > 0 {
		drained = fmt.Sprintf(" %d of them are drained.", r.drained)
	}
	if factor > len(r.brokers) {
		return nil, bad.With("Unable to replicate the partition %d time(s): The target replication factor of %d cannot be reached because only %d broker(s) are registered or some brokers have all their log directories cordoned.%s", factor, factor, len(r.brokers)+r.drained, drained)
	}
	if r.active == 0 {
		return nil, bad.With("Unable to replicate the partition %d time(s): All brokers are currently fenced.", factor)
	}
	replicas := make([][]int32, n)
	for i := range replicas {
		replicas[i] = r.partition(factor)
	}
	return replicas, nil
}

func (r *ring) partition(factor int) []int32 {
	leader := r.next % r.active
	distance := 0
	if r.active > 1 {
		distance = r.next / r.active % (r.active - 1)
	}
	r.next++
	replicas := make([]int32, 1, factor)
	replicas[0] = r.brokers[leader].id
	racks := map[string]bool{r.brokers[leader].rack: true}
	for len(replicas) < min(factor, r.active) {
		s := r.follower(leader, distance, replicas, racks)
		replicas = append(replicas, s.id)
		racks[s.rack] = true
		if len(racks) == r.racks {
			clear(racks)
		}
	}
	for i := r.active; len(replicas) < factor; i++ {
		replicas = append(replicas, r.brokers[i].id)
	}
	return replicas
}

// follower returns the next broker on an unused rack that is not yet a replica, searching from the given distance after
// the leader. If there is none, it ignores the racks.
func (r *ring) follower(leader, distance int, taken []int32, racks map[string]bool) rackedBroker {
	var free *rackedBroker
	for i := range r.active - 1 {
		s := &r.brokers[(leader+1+(distance+i)%(r.active-1))%r.active]
		if slices.Contains(taken, s.id) {
			continue
		}
		if !racks[s.rack] {
			return *s
		}
		if free == nil {
			free = s
		}
	}
	return *free
}

// random is a splitmix64 generator, so that a seed gives the same placement on every platform and in every release.
type random struct{ state uint64 }

func (r *random) below(n int) int {
	r.state += 0x9e3779b97f4a7c15
	z := r.state
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int((z ^ z>>31) % uint64(n))
}

func (r *random) shuffle(s []rackedBroker) {
	for i := len(s) - 1; i > 0; i-- {
		j := r.below(i + 1)
		s[i], s[j] = s[j], s[i]
	}
}

// randomSeed returns a random seed. It never returns 0, which means that a seed is unset.
func randomSeed(read func([]byte)) uint64 {
	var b [8]byte
	read(b[:])
	return binary.BigEndian.Uint64(b[:]) | 1
}
