package monitor

import (
	"errors"

	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// addLeaderFaults checks the partitions that this node leads according to the metadata. It adds those whose requests
// the node rejects, and those whose logs have holes. It omits followers, which repair themselves.
func (s *Sources) addLeaderFaults(faults *health.ReplicaFaults) {
	for t := range s.Image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader != s.NodeID {
				continue
			}
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			if reason := s.whyUnserved(id); reason != "" {
				faults.Unserved = append(faults.Unserved, health.PartitionIssue{Topic: t.Name, Partition: int32(p.ID), Detail: reason})
			}
			blocking, skipped := s.holeRanges(id, p.LeaderEpoch)
			faults.Corrupt = appendRanges(faults.Corrupt, t.Name, p.ID, blocking)
			faults.Lost = appendRanges(faults.Lost, t.Name, p.ID, skipped)
		}
	}
}

// suspendedPartitions returns the partitions whose leadership this node cannot confirm, because its lease has expired
// and not all followers fetch.
func (s *Sources) suspendedPartitions() (issues []health.PartitionIssue) {
	if !s.Partitions.LeaseExpired() {
		return nil
	}
	for _, p := range s.Partitions.Partitions() {
		var detail string
		switch s.Partitions.Authority(p.ID()) {
		case replication.Confirmed:
			continue
		case replication.Unconfirmed:
			detail = "reaches no controller, and not all its followers fetch"
		case replication.Isolated:
			detail = "reaches neither a controller nor its followers: reads from it fail too"
		}
		issues = append(issues, health.PartitionIssue{Topic: p.TopicName(), Partition: int32(p.ID().Partition), Detail: detail})
	}
	return issues
}

// whyUnserved returns the reason why a replica rejects requests, or "". It considers only storage errors. Other errors
// mean that a metadata change is still being applied.
func (s *Sources) whyUnserved(id kafkaproto.TopicPartition) string {
	replica, err := s.Partitions.Partition(id)
	if errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		return "its log is missing or cannot be opened, or may have lost records to corruption. Mount, repair or restore the log directory and " +
			"restart the node. Otherwise, starting once with unsafe.accept.corruption=true gives up the lost records"
	}
	if err != nil {
		return ""
	}
	if _, err := replica.Epoch(); errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		return "its log directory has failed. Repair the disk and restart the node"
	}
	return ""
}
