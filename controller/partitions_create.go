package controller

import (
	"slices"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// Randomize fills in the seed for replica placement.
func (c CreatePartitions) Randomize(read func([]byte)) Command {
	if c.Seed == 0 {
		c.Seed = randomSeed(read)
	}
	return c
}

func (d *decision) createPartitions(c CreatePartitions) ([]CreatePartitionsResult, error) {
	occurrences := map[string]int{}
	for _, t := range c.Topics {
		occurrences[t.Name]++
	}
	if d.countNewPartitions(c.Topics, occurrences) > maxPartitionsPerRequest {
		return nil, kafkaproto.ErrPolicyViolation.With("Excessively large number of additional partitions per request.")
	}
	ring := newRing(d.img, c.Seed)
	var results []CreatePartitionsResult
	for _, t := range c.Topics {
		times := occurrences[t.Name]
		if times == 0 {
			continue // a duplicate, which already has a result
		}
		occurrences[t.Name] = 0
		err := kafkaproto.ErrInvalidRequest.With("Duplicate topic name.")
		if have, ok := d.img.Topic(t.Name); ok && have.MirroredBy() != "" {
			err = kafkaproto.ErrPolicyViolation.With("%s is a mirror topic: add partitions on the source cluster.", t.Name)
		} else if topicconfig.Owned(d.img.Config(TopicConfig, t.Name)) {
			err = kafkaproto.ErrPolicyViolation.With("%s holds the schema registry, which needs exactly one partition.", t.Name)
		} else if times == 1 {
			err = d.addPartitions(t, ring)
		}
		results = append(results, CreatePartitionsResult{Name: t.Name, Err: err})
	}
	if c.ValidateOnly {
		d.events = nil
	}
	return results, nil
}

// countNewPartitions counts the partitions that a request would add to topics that it names once.
func (d *decision) countNewPartitions(topics []CreatePartitionsTopic, occurrences map[string]int) (n int64) {
	for _, c := range topics {
		if t, ok := d.img.Topic(c.Name); ok && occurrences[c.Name] == 1 {
			n += max(0, int64(c.Count)-int64(len(t.Partitions)))
		}
	}
	return n
}

// addPartitions adds partitions to one topic. Unlike Kafka, it rejects the coordinators' internal topics, because their
// keys would then map to partitions that do not have their state.
func (d *decision) addPartitions(c CreatePartitionsTopic, ring *ring) error {
	t, ok := d.img.Topic(c.Name)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	have := len(t.Partitions)
	count := int(c.Count) - have
	switch {
	case count == 0:
		return kafkaproto.ErrInvalidPartitions.With("Topic already has %d partition(s).", have)
	case count < 0:
		return kafkaproto.ErrInvalidPartitions.With("The topic %s currently has %d partition(s); %d would not be an increase.", c.Name, have, c.Count)
	case kafkaproto.InternalTopic(c.Name):
		return kafkaproto.ErrInvalidPartitions.With("The partition count of %s determines coordinator placement and can't be changed.", c.Name)
	}
	if err := d.policyOf(t).checkPartitions(t.Name, int(c.Count)); err != nil {
		return err
	}
	replicas, err := d.placeNewPartitions(c, t, count, ring)
	if err != nil {
		return err
	}
	for i, r := range replicas {
		p := newPartition(d.img, kafkaproto.PartitionID(have+i), r)
		if t.Origin != nil {
			// Start at the epoch of the promotion. The former source may have added the same partition, and a
			// transaction in a lower epoch would count as one that was open at the promotion.
			p.LeaderEpoch = t.Origin.PromotedAt
		}
		d.emit(&PartitionChanged{Topic: t.ID, Partition: p})
	}
	return nil
}

func (d *decision) placeNewPartitions(c CreatePartitionsTopic, t *Topic, count int, ring *ring) ([][]int32, error) {
	factor := len(t.Partitions[0].Targets()) // Kafka also counts the replicas that a reassignment is removing
	if c.Assignments == nil {
		return ring.place(count, factor)
	}
	if len(c.Assignments) != count {
		return nil, kafkaproto.ErrInvalidReplicaAssignment.With("Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", count, len(c.Assignments))
	}
	replicas := make([][]int32, count)
	for i, brokers := range c.Assignments {
		if err := checkAssignment(d.img, len(t.Partitions)+i, brokers, factor); err != nil {
			return nil, err
		}
		replicas[i] = slices.Clone(brokers)
	}
	return replicas, nil
}
