package balance

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Soft goals. They skip partitions with a current or recent reassignment. Each move reduces the imbalance between brokers, so planning
// terminates and replicas do not oscillate.

// tolerance is how far a broker's share may be from the mean.
const tolerance = 0.1

// smallBytes is a difference between brokers that is not worth a copy.
const smallBytes = 1 << 30

// band returns the lowest and the highest share that is even.
func band(sum, brokers int) (low, high int) {
	mean := float64(sum) / float64(brokers)
	return int(min(math.Floor(mean), math.Ceil(mean*(1-tolerance)))), int(max(math.Ceil(mean), math.Floor(mean*(1+tolerance))))
}

// free returns true if p may move for comfort.
func (s *state) free(p *part) bool { return !p.Moving && !p.Pinned && !p.Leaderless }

// fits returns true if p may go from one broker to another without breaking an earlier goal.
func (s *state) fits(p *part, from, to *broker) bool {
	crowded := to.overfull(p.Bytes) && !(to.overfull(0) && from.overfull(0)) // where all disks are full, none gets fuller than that
	return to.takes() && !slices.Contains(p.now, to.ID) && !crowded && p.spreadWith(from.ID, to) >= p.spread()
}

// sharing returns the brokers whose shares are compared.
func (s *state) sharing() []*broker {
	return slices.DeleteFunc(slices.Clone(s.order), func(b *broker) bool { return !b.counts() })
}

// relieveDisks moves the largest replicas that find room elsewhere. Where something else fills a disk, to move replicas would not help.
func (s *state) relieveDisks() {
	for _, from := range s.sharing() {
		if from.overfull(-from.bytes) {
			continue
		}
		for _, p := range slices.Backward(slices.Clone(from.parts)) {
			if !from.overfull(0) {
				break
			}
			if !s.free(p) || p.Bytes == 0 {
				continue
			}
			if to := s.target(p, from.ID, func(b *broker) bool { return !b.overfull(p.Bytes) && s.fits(p, from, b) }); to != nil {
				s.replace(p, from.ID, to.ID, Disks, fmt.Sprintf("the disks of broker %d are more than %d%% full", from.ID, fullest))
			}
		}
	}
}

// evenReplicas moves replicas from brokers with many to brokers with few.
func (s *state) evenReplicas() {
	list := s.sharing()
	sum := 0
	for _, b := range list {
		sum += len(b.parts)
	}
	if len(list) < 2 {
		return
	}
	low, high := band(sum, len(list))
	for vain := (pairs{}); s.oneReplica(list, low, high, vain); {
	}
}

// pairs are brokers between which nothing can move. They are not looked at again in this pass.
type pairs map[[2]*broker]bool

// oneReplica moves one, and returns false if there is none to move.
func (s *state) oneReplica(list []*broker, low, high int, vain pairs) bool {
	slices.SortFunc(list, func(a, b *broker) int {
		return cmp.Or(cmp.Compare(len(a.parts), len(b.parts)), cmp.Compare(a.ID, b.ID))
	})
	for _, from := range slices.Backward(list) {
		for _, to := range list {
			has, gets := len(from.parts), len(to.parts)
			if has-gets < 2 || has <= high && gets >= low {
				break
			}
			if vain[[2]*broker{from, to}] {
				continue
			}
			// Replicas of this size make the bytes equal by the time that the numbers are near enough to each other.
			size := (from.bytes - to.bytes) / int64(max(has-gets-(high-low)/2, 2))
			if p := s.toMove(from, to, size); p != nil {
				s.replace(p, from.ID, to.ID, Even, fmt.Sprintf("broker %d has %d replicas, broker %d has %d", from.ID, has, to.ID, gets))
				return true
			}
			vain[[2]*broker{from, to}] = true
		}
	}
	return false
}

// toMove finds the replica that may go from one broker to another and is nearest to a size. Among equals it takes one with the leadership if
// from leads more.
func (s *state) toMove(from, to *broker, bytes int64) *part {
	distance := func(p *part) int64 { return max(p.size-bytes, bytes-p.size) }
	above, _ := slices.BinarySearchFunc(from.parts, bytes, compareBytes)
	var other *part
	for below := above - 1; below >= 0 || above < len(from.parts); {
		var p *part
		if below < 0 || above < len(from.parts) && distance(from.parts[above]) < distance(from.parts[below]) {
			p, above = from.parts[above], above+1
		} else {
			p, below = from.parts[below], below-1
		}
		if other != nil && distance(p) > distance(other) {
			break
		}
		if !s.free(p) || !s.fits(p, from, to) {
			continue
		}
		if leads := p.now[0] == from.ID; leads == (from.leaders > to.leaders) {
			return p
		}
		other = cmp.Or(other, p)
	}
	return other
}

func compareBytes(p *part, bytes int64) int { return cmp.Compare(p.size, bytes) }

// evenBytes exchanges large replicas for small ones, so that the numbers of replicas stay even. An exchange must bring the brokers nearer to
// each other by as many bytes as it copies.
func (s *state) evenBytes() {
	list := s.sharing()
	if len(list) < 2 {
		return
	}
	var sum int64
	for _, b := range list {
		sum += b.bytes
	}
	mean := float64(sum) / float64(len(list))
	for {
		slices.SortFunc(list, func(a, b *broker) int { return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(a.ID, b.ID)) })
		from, to := list[len(list)-1], list[0]
		even := float64(from.bytes) <= mean*(1+tolerance) && float64(to.bytes) >= mean*(1-tolerance)
		if even || from.bytes-to.bytes < smallBytes || !s.exchange(from, to) {
			return
		}
	}
}

func (s *state) exchange(from, to *broker) bool {
	between := from.bytes - to.bytes
	for _, large := range slices.Backward(slices.Clone(from.parts)) {
		if !s.free(large) || !s.fits(large, from, to) {
			continue
		}
		// With a smaller one the brokers would change places.
		first, _ := slices.BinarySearchFunc(to.parts, large.Bytes-between/2, compareBytes)
		for _, p := range to.parts[first:] {
			gain := large.Bytes - p.Bytes
			if 2*gain < large.Bytes+p.Bytes || gain <= 0 {
				break
			}
			if !s.free(p) || !s.fits(p, to, from) {
				continue
			}
			why := fmt.Sprintf("broker %d has %d MiB, broker %d has %d MiB", from.ID, from.bytes>>20, to.ID, to.bytes>>20)
			s.replace(large, from.ID, to.ID, Even, why)
			s.replace(p, to.ID, from.ID, Even, why)
			return true
		}
	}
	return false
}

// evenLeaders changes which replica is the preferred leader. That copies nothing, so no limit holds.
func (s *state) evenLeaders() {
	list := slices.DeleteFunc(s.sharing(), func(b *broker) bool { return b.NoLeaders })
	if len(list) < 2 {
		return
	}
	sum := 0
	for _, b := range list {
		sum += b.leaders
	}
	low, high := band(sum, len(list))
	for s.oneLeader(list, low, high) {
	}
}

func (s *state) oneLeader(list []*broker, low, high int) bool {
	slices.SortFunc(list, func(a, b *broker) int { return cmp.Or(cmp.Compare(a.leaders, b.leaders), cmp.Compare(a.ID, b.ID)) })
	for _, from := range slices.Backward(list) {
		for _, to := range list {
			if from.leaders-to.leaders < 2 || from.leaders <= high && to.leaders >= low {
				break
			}
			for _, p := range to.parts {
				if p.now[0] == from.ID && !p.Moving && !p.Pinned {
					s.prefer(p, to.ID, fmt.Sprintf("broker %d leads %d partitions, broker %d leads %d", from.ID, from.leaders, to.ID, to.leaders))
					return true
				}
			}
		}
	}
	return false
}
