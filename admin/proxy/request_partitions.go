package proxy

import (
	"errors"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// partitionBody names a partition in a request.
type partitionBody struct {
	Topic     string          `json:"topic"`
	Partition *integer[int32] `json:"partition"`
}

func (p partitionBody) key() delivery.TopicPartition {
	return delivery.TopicPartition{Topic: p.Topic, Partition: p.Partition.value}
}

func (p partitionBody) topic() string { return p.Topic }

func (p partitionBody) validate() error {
	switch {
	case p.Topic == "":
		return errors.New("topic is required")
	case p.Partition == nil:
		return errors.New("partition is required")
	case p.Partition.value < 0:
		return errors.New("partition is negative")
	}
	return nil
}

// offsetBody is an offset of a commit or a seek.
type offsetBody struct {
	partitionBody
	Offset   *integer[int64] `json:"offset"`
	Metadata string          `json:"metadata"`
}

func (o offsetBody) validate() error {
	if o.Offset == nil {
		return errors.New("offset is required")
	}
	return o.partitionBody.validate()
}

// partitionElement is an element of a request's list that names a partition.
type partitionElement interface {
	topic() string
	validate() error
}

// checkPartitions checks the limits and the required fields of a list.
func checkPartitions[E partitionElement](field string, list []E) error {
	for i, element := range list {
		if err := element.validate(); err != nil {
			return unprocessable("%s[%d].%v", field, i, err)
		}
	}
	return checkList(len(list), func(i int) string { return list[i].topic() })
}

type partitionsBody struct {
	Partitions []partitionBody `json:"partitions"`
}

func (b *partitionsBody) check() error { return checkPartitions("partitions", b.Partitions) }

// distinct returns the partitions without repetitions.
func (b *partitionsBody) distinct() (list []delivery.TopicPartition) {
	seen := map[delivery.TopicPartition]bool{}
	for _, p := range b.Partitions {
		if !seen[p.key()] {
			seen[p.key()] = true
			list = append(list, p.key())
		}
	}
	return list
}
