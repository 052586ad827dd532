package consumer

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/kafkaproto"
)

// equal reports whether two assignments have the same partitions and assignment epochs.
func (h assignment) equal(other assignment) bool {
	return slices.EqualFunc(h, other, func(a, b topicAssignment) bool {
		return a.topic == b.topic && slices.Equal(a.partitions, b.partitions) && slices.Equal(a.epochs, b.epochs)
	})
}

// of returns the partitions of one topic.
func (h assignment) of(topic kafkaproto.TopicID) topicAssignment {
	if i, ok := slices.BinarySearchFunc(h, topic, func(t topicAssignment, id kafkaproto.TopicID) int { return assign.Compare(t.topic, id) }); ok {
		return h[i]
	}
	return topicAssignment{topic: topic}
}

// epochOf returns the epoch in which a partition was assigned, or false if it is not in the assignment.
func (h assignment) epochOf(topic kafkaproto.TopicID, partition int32) (epoch int32, ok bool) {
	t := h.of(topic)
	i, ok := slices.BinarySearch(t.partitions, partition)
	if !ok {
		return 0, false
	}
	return t.epochs[i], true
}

// partitions returns the partitions without their epochs. The result shares memory with the receiver.
func (h assignment) partitions() assign.Partitions {
	out := make(assign.Partitions, len(h))
	for i, t := range h {
		out[i] = assign.TopicPartitions{Topic: t.topic, Partitions: t.partitions}
	}
	return out
}

// add appends a partition, which must be higher than the existing ones.
func (t *topicAssignment) add(partition, epoch int32) {
	t.partitions, t.epochs = append(t.partitions, partition), append(t.epochs, epoch)
}

// with appends a topic, unless it has no partitions. It must sort after the existing topics.
func (h assignment) with(t topicAssignment) assignment {
	if len(t.partitions) == 0 {
		return h
	}
	return append(h, t)
}

// sort establishes the order that the other methods require. It is needed for records that Kafka has written.
func (h assignment) sort() {
	for i := range h {
		t := &h[i]
		if slices.IsSorted(t.partitions) {
			continue
		}
		sorted := topicAssignment{}
		epochs := make(map[int32]int32, len(t.partitions))
		for j, p := range t.partitions {
			epochs[p] = t.epochs[j]
		}
		slices.Sort(t.partitions)
		for _, p := range slices.Compact(t.partitions) {
			sorted.add(p, epochs[p])
		}
		t.partitions, t.epochs = sorted.partitions, sorted.epochs
	}
	slices.SortFunc(h, func(a, b topicAssignment) int { return assign.Compare(a.topic, b.topic) })
}
