package groups

import (
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Inputs of Machine.Step, and the responses returned in Reply.Value. The caller supplies times and new ids. A response has its own Err if
// Kafka's has other fields besides the error; otherwise the error is in Reply.Err.

// Writes tells inputs that always lead to records when they succeed.
func Writes(input any) bool {
	switch input.(type) {
	case OffsetCommit, TxnOffsetCommit, DeleteOffsets, DeleteGroup, share.AlterOffsets, share.DeleteOffsets:
		return true
	}
	return false
}

// OffsetCommit stores offsets (key 8). Answered with []OffsetCommitAnswer, one for each of Offsets in order, or Reply.Err,
// which then holds for all. Whether topics and partitions exist was asked before.
type OffsetCommit struct {
	Group      string
	MemberID   string // empty with Generation -1: a simple consumer, allowed while the group has no members
	InstanceID *string
	Generation int32         // in a consumer group the member's epoch
	Retention  time.Duration // versions 2 to 4; negative: offsets.retention.minutes
	Offsets    []CommitOffset
	// KnowsEpochs is set from version 9 on, which members of consumer groups must use. There a group that does not exist is GROUP_ID_NOT_FOUND, else
	// ILLEGAL_GENERATION.
	KnowsEpochs bool
	// Deprecated: Use KnowsEpochs.
	KnowsGroupIDNotFound bool
}

// CommitOffset is one offset to be stored.
type CommitOffset struct {
	Topic       string
	TopicID     kafkaproto.TopicID // zero where it isn't known
	Partition   kafkaproto.PartitionID
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch // -1: none
	Metadata    *string
	Timestamp   *kafkaproto.Timestamp // version 1 gives its own; nil: now
}

// OffsetCommitAnswer answers for one row of OffsetCommit.
type OffsetCommitAnswer struct {
	Topic     string
	Partition kafkaproto.PartitionID
	Err       error
}

// TxnOffsetCommit stores offsets that count when the transaction of Producer commits (key 28). Answered like OffsetCommit.
// Result.Producer is set with its records.
type TxnOffsetCommit struct {
	Group      string
	Producer   machine.Producer
	MemberID   string // empty with Generation -1: not checked (versions before 3 have none)
	InstanceID *string
	Generation int32
	Offsets    []CommitOffset
	// KnowsEpochs is set from version 6 on. Before, a group that does not exist and an old epoch are ILLEGAL_GENERATION.
	KnowsEpochs bool
}

// OffsetFetch asks for committed offsets of one group (key 9). Answered with OffsetFetchAnswer, or Reply.Err.
type OffsetFetch struct {
	Group         string
	MemberID      *string // of a consumer group's member; nil: not checked
	MemberEpoch   int32
	All           bool // all offsets that there are; Topics is then ignored
	Topics        []OffsetFetchTopic
	RequireStable bool // offsets of open transactions: UNSTABLE_OFFSET_COMMIT (KIP-447)
}

// OffsetFetchTopic names partitions of a topic.
type OffsetFetchTopic struct {
	Topic      string
	TopicID    kafkaproto.TopicID
	Partitions []kafkaproto.PartitionID
}

// OffsetFetchAnswer answers OffsetFetch: the topics in the order of the request, with All in any order.
type OffsetFetchAnswer struct {
	Topics []FetchedTopic
}

// FetchedTopic is a topic with its offsets.
type FetchedTopic struct {
	Topic      string
	TopicID    kafkaproto.TopicID
	Partitions []FetchedOffset
}

// FetchedOffset is a committed offset; Offset and LeaderEpoch are -1 and Metadata empty where there is none.
type FetchedOffset struct {
	Partition   kafkaproto.PartitionID
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch
	Metadata    *string
	Err         error
}

// DeleteOffsets removes committed offsets (key 47). Answered with []OffsetCommitAnswer, one for each row, or Reply.Err.
// A topic that a member of a live group is subscribed to is GROUP_SUBSCRIBED_TO_TOPIC.
type DeleteOffsets struct {
	Group  string
	Topics []OffsetFetchTopic
}

// DeleteGroup deletes a group with its offsets (key 42). Answered with nil, or Reply.Err: NON_EMPTY_GROUP,
// GROUP_ID_NOT_FOUND.
type DeleteGroup struct {
	Group string
}

// ListGroups lists the groups of this machine (key 16). Empty filters let all through; they are compared without regard to
// case. Answered with []ListedGroup.
type ListGroups struct {
	States []string
	Types  []string // "classic", "consumer", "share", "streams"
}

// ListedGroup is a row of ListGroups.
type ListedGroup struct {
	Group        string
	ProtocolType string
	State        string
	Type         string
}

// Overview asks what telemetry tells of all groups of this machine. Answered with []GroupOverview, by id.
type Overview struct{}

// GroupOverview is a group with the number of its members and its committed offsets. Those of open transactions do not count yet.
type GroupOverview struct {
	ListedGroup
	Members int
	Topics  []TopicPositions // by name
}

// TopicPositions are the committed offsets of a topic.
type TopicPositions struct {
	Topic      string
	TopicID    kafkaproto.TopicID // zero where it isn't known
	Partitions []Position         // by partition
}

// Position is how far a group has read a partition.
type Position struct {
	Partition kafkaproto.PartitionID
	Offset    kafkaproto.Offset
}

// TopicsDeleted tells that topics are gone: their committed offsets go too. Not answered.
// An offset whose topic id is known and is another one than that in IDs stays: the topic was made anew.
type TopicsDeleted struct {
	Topics []string
	IDs    []kafkaproto.TopicID // of Topics, in their order; may be missing
}

// Metadata is what the cluster is like from now on. Not answered.
type Metadata struct {
	Options Options
	Topics  topics.Snapshot
}

// TimerFired is the input that a machine.Timer asked for. Not answered.
type TimerFired struct {
	Key string
}

// Options are the properties of coordinators, with Kafka's names.
type Options struct {
	Classic          classic.Options
	Consumer         consumer.Options
	Share            share.Options
	Streams          streams.Options
	MaxMetadataBytes int           // offset.metadata.max.bytes
	OffsetRetention  time.Duration // offsets.retention.minutes
	RetentionCheck   time.Duration // offsets.retention.check.interval.ms
	MaxBatchBytes    int           // largest batch that the log takes; 0: a little less than Kafka's default

	// Deprecated: Use Classic.InitialRebalanceDelay.
	InitialRebalanceDelay time.Duration
	// Deprecated: Use Classic.MinSessionTimeout.
	MinSessionTimeout time.Duration
	// Deprecated: Use Classic.MaxSessionTimeout.
	MaxSessionTimeout time.Duration
	// Deprecated: Use Classic.MaxSize.
	MaxSize int
}
