package assign

import (
	"cmp"
	"slices"
)

// maxPasses limits how often uniformHeterogeneous iterates over all topics. If any two subscriptions are either
// identical or disjoint, the second pass finds nothing to move. Otherwise each pass roughly halves the imbalance.
const maxPasses = 16

// heterogeneousAssignor is the state of one call of uniformHeterogeneous.
type heterogeneousAssignor struct {
	*owners
	subscribers [][]int32 // by topic
	sizes       []int     // number of partitions of each member
	balancer    balancer  // for the current topic
}

// uniformHeterogeneous implements Uniform for members with different subscriptions. It assigns free partitions to the
// least loaded subscribers. Then, topic by topic, it moves partitions from the most loaded subscribers to the least
// loaded. Kafka: UniformHeterogeneousAssignmentBuilder.
func uniformHeterogeneous(topics []Topic, members []Member) []Partitions {
	o, kept := newOwners(topics, members)
	x := &heterogeneousAssignor{owners: o, subscribers: make([][]int32, len(topics)), sizes: kept}
	for i := range members {
		for _, t := range members[i].Topics {
			x.subscribers[t] = append(x.subscribers[t], int32(i))
		}
	}
	order := x.topicOrder()
	for _, t := range order {
		if !slices.Contains(o.topic(t), noOwner) {
			continue
		}
		x.balancer.begin(x.subscribers[t], x.sizes)
		for p, m := range o.topic(t) {
			if m == noOwner {
				x.move(o.first[t]+p, x.balancer.nextReceiver(x.sizes))
			}
		}
	}
	x.balance(slices.DeleteFunc(order, func(t int32) bool { return len(x.subscribers[t]) < 2 }))
	return o.result()
}

// topicOrder returns the topics in descending order of partitions per subscriber.
func (x *heterogeneousAssignor) topicOrder() (order []int32) {
	for t := range x.topics {
		if len(x.subscribers[t]) > 0 && x.topics[t].Partitions > 0 {
			order = append(order, int32(t))
		}
	}
	each := func(t int32) float64 { return float64(x.topics[t].Partitions) / float64(len(x.subscribers[t])) }
	slices.SortFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(each(b), each(a)), cmp.Compare(len(x.subscribers[a]), len(x.subscribers[b])), cmp.Compare(a, b))
	})
	return order
}

func (x *heterogeneousAssignor) move(at int, to int32) {
	if previous := x.owner[at]; previous != noOwner {
		x.sizes[previous]--
	}
	x.sizes[to]++
	x.assign(at, to)
}

// balance cycles through the topics until a full cycle moves no partition, or for maxPasses.
func (x *heterogeneousAssignor) balance(order []int32) {
	lastMoved := -1
	for range maxPasses {
		for i, t := range order {
			if i == lastMoved {
				return
			}
			if x.balanceTopic(t) || lastMoved == -1 {
				lastMoved = i
			}
		}
	}
}

// balanceTopic moves partitions of a topic from its most loaded subscribers to its least loaded, where the load counts
// the partitions of all topics. A member loses its highest partition first.
func (x *heterogeneousAssignor) balanceTopic(t int32) (moved bool) {
	if x.balancer.begin(x.subscribers[t], x.sizes) <= 1 {
		return false
	}
	has := make(map[int32][]int, len(x.subscribers[t]))
	for p, m := range x.topic(t) {
		has[m] = append(has[m], x.first[t]+p)
	}
	for !x.balancer.isBalanced() {
		from := x.balancer.nextDonor(x.sizes)
		for from != noOwner && len(has[from]) == 0 {
			x.balancer.excludeDonor()
			from = x.balancer.nextDonor(x.sizes)
		}
		if from == noOwner {
			break
		}
		last := len(has[from]) - 1
		at := has[from][last]
		has[from] = has[from][:last]
		to := x.balancer.nextReceiver(x.sizes)
		if x.balancer.isBalanced() {
			break
		}
		x.move(at, to)
		moved = true
	}
	return moved
}

// balancer tracks the least loaded and the most loaded subscribers of a topic without sorting them again after each
// move.
//
// Each of the two sets is a range at one end of sorted, whose members had the same load when the range was formed. They
// receive or lose one partition each, in order. When all have done so, the range's load has changed by one, and the
// range grows to include the neighbors that already had that load.
type balancer struct {
	sorted []int32 // members, sorted by initial load

	lowEnd  int // the low range is sorted[:lowEnd]
	lowSize int // load of its members when it was formed
	lowNext int // index of the next member to receive a partition

	highStart int // the high range is sorted[highStart:highEnd]; later members have no partition of the topic
	highEnd   int
	highSize  int
	highNext  int // index of the next member to lose a partition
}

// begin sorts members by load, and returns the difference between the highest and the lowest load.
func (e *balancer) begin(members []int32, sizes []int) int {
	e.sorted = append(e.sorted[:0], members...)
	slices.SortFunc(e.sorted, func(a, b int32) int { return cmp.Or(cmp.Compare(sizes[a], sizes[b]), cmp.Compare(a, b)) })
	n := len(members)
	low, high := sizes[e.sorted[0]], sizes[e.sorted[n-1]]
	e.lowEnd, e.lowSize, e.lowNext = 0, low-1, 0
	e.highStart, e.highEnd, e.highSize, e.highNext = n, n, high+1, n-1
	return high - low
}

// nextReceiver returns the member that should receive a partition. The next call assumes that it did.
func (e *balancer) nextReceiver(sizes []int) int32 {
	if e.lowNext >= e.lowEnd {
		e.lowSize++
		for e.lowEnd < len(e.sorted) && sizes[e.sorted[e.lowEnd]] == e.lowSize {
			e.lowEnd++
		}
		e.lowNext = 0
	}
	e.lowNext++
	return e.sorted[e.lowNext-1]
}

// nextDonor returns the member that should lose a partition, or noOwner. The next call assumes that it did.
func (e *balancer) nextDonor(sizes []int) int32 {
	if e.highNext < e.highStart {
		if e.highEnd <= e.highStart && e.highStart > 0 {
			e.highSize = sizes[e.sorted[e.highStart-1]] // the whole range was excluded
		} else {
			e.highSize--
		}
		for e.highStart > 0 && sizes[e.sorted[e.highStart-1]] == e.highSize {
			e.highStart--
		}
		e.highNext = e.highEnd - 1
	}
	if e.highNext < 0 {
		return noOwner
	}
	e.highNext--
	return e.sorted[e.highNext+1]
}

// excludeDonor removes the member that nextDonor last returned from the high range.
func (e *balancer) excludeDonor() {
	i, last := e.highNext+1, e.highEnd-1
	e.sorted[i], e.sorted[last] = e.sorted[last], e.sorted[i]
	e.highEnd--
}

// isBalanced reports whether no move would reduce the imbalance.
func (e *balancer) isBalanced() bool { return e.highSize-e.lowSize <= 1 }
