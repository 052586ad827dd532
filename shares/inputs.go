package shares

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Inputs of Machine.Step, and the responses returned in Reply.Value. All refuse a partition that does not exist with
// UNKNOWN_TOPIC_OR_PARTITION.

// Key is a partition in a share group.
type Key struct {
	Group     string
	Topic     kafkaproto.TopicID
	Partition int32
}

// String is how FindCoordinator names it.
func (k Key) String() string { return kafkaproto.ShareKey(k.Group, k.Topic, k.Partition) }

// Compare puts keys into an order that does not depend on chance.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Group, other.Group), slices.Compare(k.Topic[:], other.Topic[:]), cmp.Compare(k.Partition, other.Partition))
}

// Initialize begins the state of a partition anew (key 83). Answered with nil.
type Initialize struct {
	Key
	StateEpoch int32
	Start      kafkaproto.Offset // NoOffset: whoever reads the state decides
}

// Read asks for the state, and fences leaders of earlier epochs (key 84). Answered with State.
type Read struct {
	Key
	LeaderEpoch int32 // -1: of nobody who leads
}

// Write stores what has changed (key 85). Answered with nil.
type Write struct {
	Key
	Change
	StateEpoch  int32
	LeaderEpoch int32
}

// Change is what a leader has to store.
type Change struct {
	Start         kafkaproto.Offset // where the group stands: all before it is done; NoOffset: as it was
	CompleteCount int32             // how many records from there on are done, too; -1: not known
	Batches       []Batch
}

// Delete forgets the state (key 86). Answered with nil, also if there is none.
type Delete struct{ Key }

// Summarize asks where the group stands (key 87). Answered with Summary.
type Summarize struct{ Key }

// State is what the next leader has to know.
type State struct {
	StateEpoch int32
	Start      kafkaproto.Offset
	Batches    []Batch // by offset, without overlaps
}

// Batch is a run of records of which the same is known.
type Batch struct {
	First, Last kafkaproto.Offset
	State       DeliveryState
	Count       int16 // how often they were delivered
}

// DeliveryState is what has become of a record, with Kafka's numbers. Acquired is never stored.
type DeliveryState int8

// The states of a record.
const (
	Available    DeliveryState = 0
	Acquired     DeliveryState = 1
	Acknowledged DeliveryState = 2
	Archiving    DeliveryState = 3 // a dead letter has to be written
	Archived     DeliveryState = 4
)

// Done tells whether the group does not need the record any more.
func (s DeliveryState) Done() bool { return s == Acknowledged || s == Archived }

// Summary is where a group stands in a partition. Without any state all epochs are 0, and the other fields -1.
type Summary struct {
	StateEpoch    int32
	LeaderEpoch   int32
	Start         kafkaproto.Offset
	CompleteCount int32
}

// TopicsDeleted tells that topics are gone. Not answered.
type TopicsDeleted struct{ IDs []kafkaproto.TopicID }

// Metadata is what the cluster is like from now on. Not answered.
type Metadata struct {
	Options
	// Partitions counts the partitions of a topic; 0: it does not exist.
	Partitions func(kafkaproto.TopicID) int32
}

// Options are the properties of share coordinators, with Kafka's names.
type Options struct {
	UpdatesPerSnapshot int           // share.coordinator.snapshot.update.records.per.snapshot
	SnapshotInterval   time.Duration // share.coordinator.cold.partition.snapshot.interval.ms
	PruneInterval      time.Duration // share.coordinator.state.topic.prune.interval.ms
}

// TimerFired is the input that a machine.Timer asked for. Not answered.
type TimerFired struct{ Key string }

// Prune is the message of a machine.Send: the partition of __share_group_state that it goes to needs no records before an offset any more.
type Prune struct{ Before kafkaproto.Offset }

// Writes tells inputs that always lead to records when they succeed.
func Writes(input any) bool {
	switch input.(type) {
	case Initialize, Write:
		return true
	}
	return false
}
