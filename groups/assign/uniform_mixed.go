package assign

import (
	"cmp"
	"slices"
)

// maxRounds bounds how often uniformMixed goes through all topics. Where every two members are subscribed to the same topics or to none in
// common, the second round finds nothing to do. Else each round about halves the differences.
const maxRounds = 16

// mixed is the work of uniformMixed.
type mixed struct {
	*owners
	subscribers [][]int32 // by topic
	sizes       []int     // how many partitions each member has
	ends        ends      // of the topic that is looked at
}

// uniformMixed is Uniform for members that are subscribed to different topics. What is free goes to the subscribers with the least partitions;
// then, topic by topic, those with the most give to those with the least. Kafka: UniformHeterogeneousAssignmentBuilder.
func uniformMixed(topics []Topic, members []Member) []Partitions {
	o, kept := newOwners(topics, members)
	x := &mixed{owners: o, subscribers: make([][]int32, len(topics)), sizes: kept}
	for i := range members {
		for _, t := range members[i].Topics {
			x.subscribers[t] = append(x.subscribers[t], int32(i))
		}
	}
	order := x.topicOrder()
	for _, t := range order {
		if !slices.Contains(o.topic(t), nobody) {
			continue
		}
		x.ends.begin(x.subscribers[t], x.sizes)
		for p, m := range o.topic(t) {
			if m == nobody {
				x.move(o.first[t]+p, x.ends.least(x.sizes))
			}
		}
	}
	x.balance(slices.DeleteFunc(order, func(t int32) bool { return len(x.subscribers[t]) < 2 }))
	return o.result()
}

// topicOrder begins with the topics that have the most partitions for each subscriber.
func (x *mixed) topicOrder() (order []int32) {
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

func (x *mixed) move(at int, to int32) {
	if was := x.of[at]; was != nobody {
		x.sizes[was]--
	}
	x.sizes[to]++
	x.give(at, to)
}

// balance goes through the topics until nothing has moved since it looked at the same topic the last time.
func (x *mixed) balance(order []int32) {
	lastMoved := -1
	for range maxRounds {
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

// balanceTopic moves partitions of a topic from the subscribers with the most partitions of all topics to those with the least. A member gives
// the last of its partitions first.
func (x *mixed) balanceTopic(t int32) (moved bool) {
	if x.ends.begin(x.subscribers[t], x.sizes) <= 1 {
		return false
	}
	has := make(map[int32][]int, len(x.subscribers[t]))
	for p, m := range x.topic(t) {
		has[m] = append(has[m], x.first[t]+p)
	}
	for !x.ends.meet() {
		from := x.ends.most(x.sizes)
		for from != nobody && len(has[from]) == 0 {
			x.ends.leaveOut()
			from = x.ends.most(x.sizes)
		}
		if from == nobody {
			break
		}
		last := len(has[from]) - 1
		at := has[from][last]
		has[from] = has[from][:last]
		to := x.ends.least(x.sizes)
		if x.ends.meet() {
			break
		}
		x.move(at, to)
		moved = true
	}
	return moved
}

// ends are the subscribers of a topic with the least partitions, and those with the most. Each end is a range of sorted in which all had the
// same number when it was reached. They give or take one after the other; when all have, they have one more or less, and the range
// grows by those who had that number before.
type ends struct {
	sorted []int32 // members by how many partitions they had

	lowEnd  int // the low range is sorted[:lowEnd]
	lowSize int // what its members had
	lowNext int // who takes next

	highStart int // the high range is sorted[highStart:highEnd]; behind it are those who have nothing to give
	highEnd   int
	highSize  int
	highNext  int // who gives next
}

// begin sorts members, and returns how many partitions the last has more than the first.
func (e *ends) begin(members []int32, sizes []int) int {
	e.sorted = append(e.sorted[:0], members...)
	slices.SortFunc(e.sorted, func(a, b int32) int { return cmp.Or(cmp.Compare(sizes[a], sizes[b]), cmp.Compare(a, b)) })
	n := len(members)
	low, high := sizes[e.sorted[0]], sizes[e.sorted[n-1]]
	e.lowEnd, e.lowSize, e.lowNext = 0, low-1, 0
	e.highStart, e.highEnd, e.highSize, e.highNext = n, n, high+1, n-1
	return high - low
}

// least returns who is to get a partition. The next call takes it that he got it.
func (e *ends) least(sizes []int) int32 {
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

// most returns who is to give a partition, or nobody. The next call takes it that he gave it.
func (e *ends) most(sizes []int) int32 {
	if e.highNext < e.highStart {
		if e.highEnd <= e.highStart && e.highStart > 0 {
			e.highSize = sizes[e.sorted[e.highStart-1]] // all of the range were left out
		} else {
			e.highSize--
		}
		for e.highStart > 0 && sizes[e.sorted[e.highStart-1]] == e.highSize {
			e.highStart--
		}
		e.highNext = e.highEnd - 1
	}
	if e.highNext < 0 {
		return nobody
	}
	e.highNext--
	return e.sorted[e.highNext+1]
}

// leaveOut takes whom most returned last out of the high range.
func (e *ends) leaveOut() {
	i, last := e.highNext+1, e.highEnd-1
	e.sorted[i], e.sorted[last] = e.sorted[last], e.sorted[i]
	e.highEnd--
}

// meet tells whether no move would make the members more equal.
func (e *ends) meet() bool { return e.highSize-e.lowSize <= 1 }
