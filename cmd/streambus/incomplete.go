package main

// Package operations describes a partition without offsets in its row, and returns no error, because the API responds with such rows. These functions
// turn them into the command's error.

import (
	"cmp"
	"fmt"

	"github.com/streambus/streambus/admin/operations"
)

// missingOffsets counts the partitions whose offsets could not be read.
type missingOffsets struct {
	count int
	first string // its name and reason
}

func (m *missingOffsets) add(topic string, partition int32, reason string) {
	m.count++
	if m.first == "" {
		m.first = fmt.Sprintf("%s:%d: %s", topic, partition, cmp.Or(reason, "its leader has not responded"))
	}
}

func (m *missingOffsets) err() error {
	if m.count == 0 {
		return nil
	}
	which := "partition"
	if m.count > 1 {
		which = fmt.Sprintf("%d partitions, such as", m.count)
	}
	return fmt.Errorf("the result is incomplete (see `streambus cluster health`): no offsets for %s %s", which, m.first)
}

func checkTopicOffsets(list operations.TopicDescriptions) error {
	var missing missingOffsets
	for _, d := range list {
		for _, p := range d.Partitions {
			if p.Start == nil || p.End == nil {
				missing.add(d.Name, p.Partition, p.Error)
			}
		}
	}
	return missing.err()
}

func checkPartitionOffsets(list operations.PartitionList) error {
	var missing missingOffsets
	for i := range list {
		if p := &list[i]; p.Start == nil || p.End == nil {
			missing.add(p.Topic, p.Partition, p.Error)
		}
	}
	return missing.err()
}

func checkGroupOffsets(list operations.GroupDescriptions) error {
	var missing missingOffsets
	for i := range list {
		for _, p := range list[i].Partitions {
			if p.Error != "" {
				missing.add(p.Topic, p.Partition, p.Error)
			}
		}
	}
	return missing.err()
}

// checkTopicConfigs names the first topic whose configs could not be read.
func checkTopicConfigs(list operations.TopicDescriptions) error {
	for _, d := range list {
		if d.Configs == nil {
			return fmt.Errorf("cannot read the configs of topic %s; `streambus config describe topic %[1]s` shows why", d.Name)
		}
	}
	return nil
}
