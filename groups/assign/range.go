package assign

import (
	"cmp"
	"slices"
	"strings"
)

// Range assigns each member a contiguous range of each topic's partitions. Members with the same subscriptions
// therefore get the same partition numbers of topics with equal partition counts (co-partitioning). Static members come
// first, sorted by instance ID, so they get the same partitions when they rejoin with new member IDs. Kafka:
// RangeAssignor.
func Range(topics []Topic, members []Member) []Partitions {
	o, _ := newOwners(topics, members)
	subscribers := make([]int32, len(topics))
	for i := range members {
		for _, t := range members[i].Topics {
			subscribers[t]++
		}
	}
	// extra is the number of members that get one additional partition of each topic.
	next, extra := make([]int32, len(topics)), make([]int32, len(topics))
	for t := range topics {
		if subscribers[t] > 0 {
			extra[t] = topics[t].Partitions % subscribers[t]
		}
	}
	for _, m := range rangeOrder(members) {
		for _, t := range members[m].Topics {
			count := topics[t].Partitions / subscribers[t]
			if extra[t] > 0 {
				extra[t]--
				count++
			}
			for range count {
				o.assign(o.first[t]+int(next[t]), m)
				next[t]++
			}
		}
	}
	return o.result()
}

// rangeOrder returns the member indexes in the order in which Range assigns partitions.
func rangeOrder(members []Member) []int32 {
	order := make([]int32, len(members))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int {
		x, y := members[a].Instance, members[b].Instance
		switch {
		case x != nil && y != nil:
			return cmp.Or(strings.Compare(*x, *y), cmp.Compare(a, b))
		case x != nil:
			return -1
		case y != nil:
			return 1
		}
		return cmp.Compare(a, b)
	})
	return order
}
