package consumer

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/kafkaproto"
)

// equal tells whether two members would have the same partitions from the same epochs on.
func (h holding) equal(other holding) bool {
	return slices.EqualFunc(h, other, func(a, b held) bool {
		return a.topic == b.topic && slices.Equal(a.partitions, b.partitions) && slices.Equal(a.epochs, b.epochs)
	})
}

// of returns what is held of one topic.
func (h holding) of(topic kafkaproto.TopicID) held {
	if i, ok := slices.BinarySearchFunc(h, topic, func(t held, id kafkaproto.TopicID) int { return assign.Compare(t.topic, id) }); ok {
		return h[i]
	}
	return held{topic: topic}
}

// epochOf returns the epoch in which a partition was got; false if it is not held.
func (h holding) epochOf(topic kafkaproto.TopicID, partition int32) (epoch int32, ok bool) {
	t := h.of(topic)
	i, ok := slices.BinarySearch(t.partitions, partition)
	if !ok {
		return 0, false
	}
	return t.epochs[i], true
}

// partitions are those of h without the epochs. They share its memory.
func (h holding) partitions() assign.Partitions {
	out := make(assign.Partitions, len(h))
	for i, t := range h {
		out[i] = assign.TopicPartitions{Topic: t.topic, Partitions: t.partitions}
	}
	return out
}

// add adds a partition behind all others of the topic.
func (t *held) add(partition, epoch int32) {
	t.partitions, t.epochs = append(t.partitions, partition), append(t.epochs, epoch)
}

// with returns h and what is held of one more topic, which is behind those in h.
func (h holding) with(t held) holding {
	if len(t.partitions) == 0 {
		return h
	}
	return append(h, t)
}

// sort brings what another program has written into the order that all here rely on.
func (h holding) sort() {
	for i := range h {
		t := &h[i]
		if slices.IsSorted(t.partitions) {
			continue
		}
		sorted := held{}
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
	slices.SortFunc(h, func(a, b held) int { return assign.Compare(a.topic, b.topic) })
}
