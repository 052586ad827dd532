// Package assign implements the server-side assignors. They are pure functions, which the group packages call to
// compute a target assignment, and they return the same assignments as Apache Kafka's.
//
// Read this file for inputs and outputs, then uniform.go. uniform_mixed.go handles heterogeneous subscriptions,
// simple.go is for share groups, and sticky.go assigns the tasks of streams groups.
package assign

import (
	"bytes"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Topic is a topic to which at least one member is subscribed.
type Topic struct {
	ID         kafkaproto.TopicID
	Partitions int32
	// Ready lists the initialized partitions of a share group, in ascending order. Only Simple uses it.
	Ready []int32
}

// Member is a group member as an assignor sees it. Has is its assignment from the previous run.
type Member struct {
	ID       string
	Instance *string // instance ID of a static member
	Topics   []int32 // subscribed topics, as ascending indexes into the assignor's topics
	Has      Partitions
}

// Partitions is a set of partitions, grouped by topic. Topics are sorted by ID and unique. Each has at least one
// partition, and its partitions are in ascending order.
type Partitions []TopicPartitions

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      kafkaproto.TopicID
	Partitions []int32
}

// Equal reports whether two sets are equal.
func (p Partitions) Equal(q Partitions) bool {
	return slices.EqualFunc(p, q, func(a, b TopicPartitions) bool { return a.Topic == b.Topic && slices.Equal(a.Partitions, b.Partitions) })
}

// Sort establishes the order that the other methods require. It is needed for sets that a client or Kafka has written.
func (p Partitions) Sort() {
	for i := range p {
		slices.Sort(p[i].Partitions)
	}
	slices.SortFunc(p, func(a, b TopicPartitions) int { return Compare(a.Topic, b.Topic) })
}

// Len returns the number of partitions.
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

// Compare orders topic IDs.
func Compare(a, b kafkaproto.TopicID) int { return bytes.Compare(a[:], b[:]) }

// An Assignor assigns all partitions of topics to members. Both arguments are sorted by ID and have no duplicates. The
// result has one assignment per member, in the order of members. An unchanged assignment shares its memory with
// Member.Has.
type Assignor func(topics []Topic, members []Member) []Partitions

// ByName returns the assignor with the given Kafka name.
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
