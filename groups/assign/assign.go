// Package assign implements the server-side assignors. They are pure functions, and return the same assignments as Apache Kafka's.
//
// Read this file for inputs and outputs, then uniform.go. uniform_mixed.go handles heterogeneous subscriptions, and sticky.go assigns the
// tasks of streams groups.
package assign

import (
	"bytes"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Topic is a topic that members are subscribed to.
type Topic struct {
	ID         kafkaproto.TopicID
	Partitions int32
	// Ready are the partitions that a share group may use, in ascending order. Only Simple looks at them.
	Ready []int32
}

// Member is a member of the group.
type Member struct {
	ID       string
	Instance *string // of a static member
	Topics   []int32 // it is subscribed to, as indexes of all topics, in ascending order
	Has      Partitions
}

// Partitions are partitions of topics: topics in ascending order of their ids, each once and with at least one partition, which are in
// ascending order, too.
type Partitions []TopicPartitions

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      kafkaproto.TopicID
	Partitions []int32
}

// Equal tells whether two sets are the same.
func (p Partitions) Equal(q Partitions) bool {
	return slices.EqualFunc(p, q, func(a, b TopicPartitions) bool { return a.Topic == b.Topic && slices.Equal(a.Partitions, b.Partitions) })
}

// Sort brings what another program has written into the order that all here rely on.
func (p Partitions) Sort() {
	for i := range p {
		slices.Sort(p[i].Partitions)
	}
	slices.SortFunc(p, func(a, b TopicPartitions) int { return Compare(a.Topic, b.Topic) })
}

// Len counts the partitions.
func (p Partitions) Len() (n int) {
	for i := range p {
		n += len(p[i].Partitions)
	}
	return n
}

// Of returns the partitions of one topic.
func (p Partitions) Of(topic kafkaproto.TopicID) []int32 {
	if i, ok := slices.BinarySearchFunc(p, topic, func(t TopicPartitions, id kafkaproto.TopicID) int { return Compare(t.Topic, id) }); ok {
		return p[i].Partitions
	}
	return nil
}

// Has tells whether a partition is in the set.
func (p Partitions) Has(topic kafkaproto.TopicID, partition int32) bool {
	_, ok := slices.BinarySearch(p.Of(topic), partition)
	return ok
}

// Compare orders topics by their ids.
func Compare(a, b kafkaproto.TopicID) int { return bytes.Compare(a[:], b[:]) }

// An Assignor gives all partitions of topics to members. Topics are sorted by id and members by theirs, each once. The
// answer has what each member gets, in the order of members. A member that gets what it has keeps the memory of it.
type Assignor func(topics []Topic, members []Member) []Partitions

// ByName finds an assignor by the name that Kafka has for it.
func ByName(name string) (Assignor, bool) {
	switch name {
	case "uniform":
		return Uniform, true
	case "range":
		return Range, true
	case "simple":
		return Simple, true
	}
	return nil, false
}
