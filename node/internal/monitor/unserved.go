package monitor

import (
	"errors"

	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/kafkaproto"
)

// unservedPartitions returns the partitions that the metadata has this node lead, and whose requests it rejects.
func (s *Sources) unservedPartitions() (issues []health.PartitionIssue) {
	for t := range s.Image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader != s.NodeID {
				continue
			}
			if reason := s.whyUnserved(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}); reason != "" {
				issues = append(issues, health.PartitionIssue{Topic: t.Name, Partition: int32(p.ID), Detail: reason})
			}
		}
	}
	return issues
}

// whyUnserved considers only storage errors. The others mean that a metadata change is still being applied.
func (s *Sources) whyUnserved(id kafkaproto.TopicPartition) string {
	replica, err := s.Partitions.Partition(id)
	if errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		return "its log is missing or cannot be opened. Mount or repair the log directory and restart the node. " +
			"If the disk is lost, starting once with unsafe.accept.corruption=true gives up its records"
	}
	if err != nil {
		return ""
	}
	if _, err := replica.Epoch(); errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		return "its log directory has failed. Repair the disk and restart the node"
	}
	return ""
}
