package monitor

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/kafkaproto"
)

// maxListedHoles limits the offset ranges in the detail of a partition.
const maxListedHoles = 5

// holeRanges returns the offset ranges of a leader's log at which consumers stop, and those that they skip as an accepted loss.
func (s *Sources) holeRanges(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) (blocking, skipped []string) {
	replica, err := s.Partitions.Replica(id, epoch)
	if err != nil {
		return nil, nil // see whyUnserved
	}
	for _, h := range replica.Log.Holes() {
		if offsets := fmt.Sprintf("%d to %d", h.First, h.Last); h.Accepted {
			skipped = append(skipped, offsets)
		} else {
			blocking = append(blocking, offsets)
		}
	}
	return blocking, skipped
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
