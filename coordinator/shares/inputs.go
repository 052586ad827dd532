package shares

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// This file defines the inputs of Machine.Step, and the responses returned in Reply.Value. A request for a nonexistent
// partition fails with UNKNOWN_TOPIC_OR_PARTITION.

// Key identifies a share partition.
type Key struct {
	Group     string
	Topic     kafkaproto.TopicID
	Partition int32
}

// String returns the coordinator key that FindCoordinator uses.
func (k Key) String() string { return kafkaproto.ShareKey(k.Group, k.Topic, k.Partition) }

// Compare orders keys by group, topic ID and partition.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Group, other.Group), slices.Compare(k.Topic[:], other.Topic[:]), cmp.Compare(k.Partition, other.Partition))
}

// Initialize creates or resets the state of a share partition (InitializeShareGroupState, API key 83). The response is
// nil.
type Initialize struct {
	Key
	StateEpoch       int32
	Start            kafkaproto.Offset // with NoOffset, the partition leader chooses the start offset
	IfUnchangedSince kafkaproto.Offset // a Summary.Position, or 0 for no condition
}

// Read requests the state, and fences leaders with lower epochs (ReadShareGroupState, API key 84). The response is a
// State.
type Read struct {
	Key
	LeaderEpoch int32 // -1 to read without fencing
}

// Write persists a change of the state (WriteShareGroupState, API key 85). The response is nil.
type Write struct {
	Key
	Change
	StateEpoch  int32
	LeaderEpoch int32
}

// Change is a partition leader's update to the state of a share partition.
type Change struct {
	Start         kafkaproto.Offset // share partition start offset; NoOffset if unchanged
	CompleteCount int32             // number of completed records after Start; -1 if unknown
	Batches       []Batch
}

// Delete deletes the state (DeleteShareGroupState, API key 86). The response is nil, even if there was no state.
type Delete struct {
	Key
	IfUnchangedSince kafkaproto.Offset // as in Initialize
}

// Summarize requests the state without its batches (ReadShareGroupStateSummary, API key 87). The response is a Summary.
type Summarize struct{ Key }

// State is the persistent state from which a partition leader resumes delivery.
type State struct {
	StateEpoch int32
	Start      kafkaproto.Offset
	Batches    []Batch // sorted by offset, without overlaps
}

// Batch is a range of offsets with the same delivery state and count. It is unrelated to record batches in the log.
type Batch struct {
	First, Last kafkaproto.Offset
	State       DeliveryState
	Count       int16 // delivery count
}

// DeliveryState is the state of a record, with Kafka's values (RecordState). Only a group that is ordered by key
// persists Acquired. Package delivery explains the transitions.
type DeliveryState int8

// The delivery states of a record.
const (
	Available    DeliveryState = 0
	Acquired     DeliveryState = 1
	Acknowledged DeliveryState = 2
	Archiving    DeliveryState = 3 // waiting for its dead-letter record to be written
	Archived     DeliveryState = 4
)

// Done reports whether the state is terminal.
func (s DeliveryState) Done() bool { return s == Acknowledged || s == Archived }

// Summary is the progress of a share partition. If it has no state, the epochs are 0 and Start and CompleteCount are -1.
type Summary struct {
	StateEpoch    int32
	LeaderEpoch   int32
	Start         kafkaproto.Offset
	CompleteCount int32
	// Position is the coordinator's log end offset plus one, so never 0. A request with it in IfUnchangedSince fails with
	// COORDINATOR_NOT_AVAILABLE, which senders retry, if the share partition may have changed after this summary.
	Position kafkaproto.Offset
}

// TopicsDeleted notifies the machine that topics were deleted. It has no response.
type TopicsDeleted struct{ IDs []kafkaproto.TopicID }

// Metadata replaces the machine's options and its view of the topics. It has no response.
type Metadata struct {
	Options
	// Partitions returns the partition count of a topic, or 0 if the topic does not exist.
	Partitions func(kafkaproto.TopicID) int32
}

// Options is the configuration of the share coordinator. The comments name Kafka's properties.
type Options struct {
	UpdatesPerSnapshot int           // share.coordinator.snapshot.update.records.per.snapshot
	SnapshotInterval   time.Duration // share.coordinator.cold.partition.snapshot.interval.ms
	PruneInterval      time.Duration // share.coordinator.state.topic.prune.interval.ms
}

// TimerFired notifies the machine that a machine.Timer has expired. It has no response.
type TimerFired struct{ Key string }

// Prune is the message of a machine.Send. It requests the deletion of all records below an offset in the destination
// partition of __share_group_state.
type Prune struct{ Before kafkaproto.Offset }

// Writes reports whether the input is one that always writes records when it succeeds.
func Writes(input any) bool {
	switch input.(type) {
	case Initialize, Write:
		return true
	}
	return false
}
