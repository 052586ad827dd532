package share

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/kafkaproto"
)

// topicState is a topic with some of its partitions, in ascending order.
type topicState struct {
	id         kafkaproto.TopicID
	name       string
	partitions []int32
}

// topicList is a list of topics, sorted by ID. Its with and without methods leave the receiver unchanged.
type topicList []topicState

func (l topicList) find(id kafkaproto.TopicID) (int, bool) {
	return slices.BinarySearchFunc(l, id, func(t topicState, id kafkaproto.TopicID) int { return assign.Compare(t.id, id) })
}

func (l topicList) of(id kafkaproto.TopicID) []int32 {
	if i, ok := l.find(id); ok {
		return l[i].partitions
	}
	return nil
}

// with returns the list with partitions added to a topic.
func (l topicList) with(id kafkaproto.TopicID, name string, partitions ...int32) topicList {
	l = slices.Clone(l)
	i, ok := l.find(id)
	if !ok {
		l = slices.Insert(l, i, topicState{id: id, name: name})
	}
	all := slices.Concat(l[i].partitions, partitions)
	slices.Sort(all)
	l[i].partitions = slices.Compact(all)
	return l
}

// without returns the list with partitions removed from a topic. A topic without partitions is removed too.
func (l topicList) without(id kafkaproto.TopicID, partitions ...int32) topicList {
	i, ok := l.find(id)
	if !ok {
		return l
	}
	l = slices.Clone(l)
	l[i].partitions = without(l[i].partitions, partitions)
	if len(l[i].partitions) == 0 {
		l = slices.Delete(l, i, i+1)
	}
	return l
}

// without returns the partitions that are not in others. It modifies neither argument.
func without(partitions, others []int32) []int32 {
	excluded := make(map[int32]struct{}, len(others))
	for _, p := range others {
		excluded[p] = struct{}{}
	}
	return slices.DeleteFunc(slices.Clone(partitions), func(p int32) bool { _, ok := excluded[p]; return ok })
}

// sort establishes the order that the other methods require. It is needed for records that Kafka has written.
func (l topicList) sort() {
	for i := range l {
		slices.Sort(l[i].partitions)
	}
	slices.SortFunc(l, func(a, b topicState) int { return assign.Compare(a.id, b.id) })
}
