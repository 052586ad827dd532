package delivery

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Position is an offset in a partition: that of the next record.
type Position struct {
	TopicPartition
	Offset   int64
	Metadata string // stored with a committed offset

	origin *origin // nil unless a Consumer has made the position
}

// origin is what a Consumer knew when it made a position.
type origin struct {
	topicID   topicID
	epoch     int32 // leader epoch of the record before the position, or -1
	committed int64
	lineage   lineage
}

// EventKind is a change of a member's partitions.
type EventKind int

const (
	// Assigned partitions are read from the event's positions, which the group has stored.
	Assigned EventKind = iota + 1
	// Revoking partitions deliver no more records. They move when their records are confirmed, after Release, or after ConfirmTimeout.
	Revoking
	// Revoked partitions belong to another member, which starts at the event's positions.
	Revoked
	// Committed positions are stored.
	Committed
)

// Event reports a change of some partitions.
type Event struct {
	Kind      EventKind
	Positions []Position
}

// SkipReason is why a partition does not continue at the expected offset.
type SkipReason string

// Deleted records were removed by retention or DeleteRecords. A Truncated log ends before the position. A Recreated topic is a new one.
const (
	Deleted   SkipReason = "deleted"
	Truncated SkipReason = "truncated"
	Recreated SkipReason = "recreated"
)

// Skip reports that a partition continues at To instead of From. As an error it is OFFSET_OUT_OF_RANGE.
type Skip struct {
	TopicPartition
	From, To int64
	Reason   SkipReason
}

func (s *Skip) Error() string {
	switch s.Reason {
	case Deleted:
		return fmt.Sprintf("%s, partition %d: offsets %d to %d were deleted before they were read", s.Topic, s.Partition, s.From, s.To-1)
	case Truncated:
		return fmt.Sprintf("%s, partition %d: the log ends before offset %d; reading continues at %d", s.Topic, s.Partition, s.From, s.To)
	}
	return fmt.Sprintf("%s, partition %d: the topic was recreated, so any remaining records were deleted before they were read; reading continues at %d",
		s.Topic, s.Partition, s.To)
}

func (*Skip) Unwrap() error { return kerr.OffsetOutOfRange }

// NotAssignedError rejects a seek or a commit for a partition that the consumer does not own.
type NotAssignedError struct{ TopicPartition }

func (e *NotAssignedError) Error() string {
	return fmt.Sprintf("%s, partition %d is not assigned to this consumer", e.Topic, e.Partition)
}

func partitionError(p TopicPartition, err error) error {
	return fmt.Errorf("%s, partition %d: %w", p.Topic, p.Partition, err)
}
