package copying

import (
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// TopicPartition identifies a partition by its topic name in this cluster.
type TopicPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func (p TopicPartition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// PartitionID identifies a partition by its topic ID.
func PartitionID(topic kafkaproto.TopicID, partition int32) kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(partition)}
}

// ForEachLed visits the partitions of the topics that the node leads. It reports whether all their logs are open.
func (n Node) ForEachLed(topics []*controller.Topic, visit func(*controller.Topic, TopicPartition, partition.Mirror)) (allOpen bool) {
	allOpen = true
	for _, t := range topics {
		for _, part := range t.Partitions {
			if part.Leader != n.ID {
				continue
			}
			if p, err := n.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID}); err == nil {
				visit(t, TopicPartition{t.Name, int32(part.ID)}, partition.Mirror{P: p, Epoch: part.LeaderEpoch})
			} else {
				allOpen = false
			}
		}
	}
	return allOpen
}

// Follower keeps a copier's partitions in step with the metadata. P is the copier's state of a partition. It is not safe for concurrent use.
type Follower[P comparable] struct {
	image      *controller.Image
	partitions map[kafkaproto.TopicPartition]P
}

// Follow returns the states of the partitions that the node leads, and those that have ended since the last call. The map is never changed.
//
// Unless the image is that of the last call, it calls topics for the topics to copy, and state for each of their led partitions. state gets
// the previous state, or the zero value, and returns that or its replacement.
func (f *Follower[P]) Follow(n Node, image *controller.Image, topics func() []*controller.Topic,
	state func(previous P, t *controller.Topic, at TopicPartition, led partition.Mirror) P) (_ map[kafkaproto.TopicPartition]P, ended []P) {
	if image == f.image {
		return f.partitions, nil
	}
	f.image = image
	next := map[kafkaproto.TopicPartition]P{}
	allOpen := n.ForEachLed(topics(), func(t *controller.Topic, at TopicPartition, led partition.Mirror) {
		next[led.P.ID()] = state(f.partitions[led.P.ID()], t, at, led)
	})
	if !allOpen {
		f.image = nil // a log may open later without new metadata
	}
	for id, p := range f.partitions {
		if next[id] != p {
			ended = append(ended, p)
		}
	}
	f.partitions = next
	return next, ended
}
