package monitor

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/kafkaproto"
)

// maxListedHoles limits the offset ranges in the detail of a partition.
const maxListedHoles = 5

// partitionsWithHoles returns the partitions that this node leads and in which consumers stop at corrupt offsets, and those in which
// they skip an accepted loss. It omits followers, which repair themselves.
func (s *Sources) partitionsWithHoles() (corrupt, lost []health.PartitionIssue) {
	for t := range s.Image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader != s.NodeID {
				continue
			}
			replica, err := s.Partitions.Replica(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}, p.LeaderEpoch)
			if err != nil {
				continue // see unservedPartitions
			}
			var blocking, skipped []string
			for _, h := range replica.Log.Holes() {
				if offsets := fmt.Sprintf("%d to %d", h.First, h.Last); h.Accepted {
					skipped = append(skipped, offsets)
				} else {
					blocking = append(blocking, offsets)
				}
			}
			corrupt = appendRanges(corrupt, t.Name, p.ID, blocking)
			lost = appendRanges(lost, t.Name, p.ID, skipped)
		}
	}
	return corrupt, lost
}

// appendRanges appends an issue that lists offset ranges, unless there are none.
func appendRanges(issues []health.PartitionIssue, topic string, id kafkaproto.PartitionID, ranges []string) []health.PartitionIssue {
	if len(ranges) == 0 {
		return issues
	}
	detail := "offsets " + strings.Join(ranges[:min(len(ranges), maxListedHoles)], ", ")
	if more := len(ranges) - maxListedHoles; more > 0 {
		detail += fmt.Sprintf(" and %d more ranges", more)
	}
	return append(issues, health.PartitionIssue{Topic: topic, Partition: int32(id), Detail: detail})
}
