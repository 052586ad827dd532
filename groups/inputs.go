package groups

import (
	"errors"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file defines the inputs of Machine.Step, and the responses returned in Reply.Value. The caller supplies times
// and new IDs. Types named ...Response or ...Result are responses. A response has its own Err field if Kafka's response carries other
// fields along with an error; otherwise the error is in Reply.Err.

// Writes reports whether the input is one that always writes records when it succeeds.
func Writes(input any) bool {
	switch input.(type) {
	case OffsetCommit, TxnOffsetCommit, DeleteOffsets, DeleteGroup, share.AlterOffsets, share.DeleteOffsets:
		return true
	}
	return false
}

// OffsetCommit commits offsets (API key 8). The response is a []OffsetCommitResult in the order of Offsets, or a
// Reply.Err that applies to all partitions. The caller has already checked that the topics and partitions exist.
type OffsetCommit struct {
	Group      string
	MemberID   string // empty with Generation -1 for a simple consumer, which may commit while the group is empty
	InstanceID *string
	Generation int32         // the member epoch in a consumer or streams group
	Retention  time.Duration // set by versions 2 to 4; negative means offsets.retention.minutes
	Offsets    []CommitOffset
	// KnowsEpochs is set for version 9 and later, which members of consumer and streams groups must use. If it is set,
	// a commit to a nonexistent group fails with GROUP_ID_NOT_FOUND instead of ILLEGAL_GENERATION.
	KnowsEpochs bool
	// IsCopy is set by a cluster link. The commit then fails with ErrCommittedLocally if the group has an offset with OfMirror.
	IsCopy bool
}

// ErrCommittedLocally rejects the offsets that a cluster link copies, because the group consumes a mirror in this cluster.
var ErrCommittedLocally = errors.New("the group has committed offsets of its own in this cluster")

// CommitOffset is the offset to commit for one partition.
type CommitOffset struct {
	Topic       string
	TopicID     kafkaproto.TopicID // zero if unknown
	Partition   kafkaproto.PartitionID
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch // -1 if unknown
	Metadata    *string
	Timestamp   *kafkaproto.Timestamp // set by version 1; nil means the current time
	OfMirror    bool                  // a client commits it, and the topic is a mirror
}

// OffsetCommitResult is the result for one partition of an OffsetCommit.
type OffsetCommitResult struct {
	Topic     string
	Partition kafkaproto.PartitionID
	Err       error
}

// TxnOffsetCommit adds offsets to the open transaction of Producer (API key 28). They take effect when the transaction
// commits. The response is the same as for OffsetCommit. If the step writes records, it sets Result.Producer.
type TxnOffsetCommit struct {
	Group      string
	Producer   machine.Producer
	MemberID   string // empty with Generation -1 to skip validation, as in versions before 3
	InstanceID *string
	Generation int32
	Offsets    []CommitOffset
	// KnowsEpochs is set for version 6 and later. Earlier versions get ILLEGAL_GENERATION for a nonexistent group and
	// for a stale member epoch.
	KnowsEpochs bool
}

// OffsetFetch requests the committed offsets of one group (API key 9). The response is an OffsetFetchResponse, or
// Reply.Err.
type OffsetFetch struct {
	Group         string
	MemberID      *string // set by members of consumer and streams groups; nil skips validation
	MemberEpoch   int32
	All           bool // fetch all offsets of the group, and ignore Topics
	Topics        []OffsetFetchTopic
	RequireStable bool // return UNSTABLE_OFFSET_COMMIT for partitions with a pending offset (KIP-447)
}

// OffsetFetchTopic names partitions of a topic.
type OffsetFetchTopic struct {
	Topic      string
	TopicID    kafkaproto.TopicID
	Partitions []kafkaproto.PartitionID
}

// OffsetFetchResponse is the response to OffsetFetch. Topics are in the order of the request; with All, their order is
// unspecified.
type OffsetFetchResponse struct {
	Topics []FetchedTopic
}

// FetchedTopic is a topic with its offsets.
type FetchedTopic struct {
	Topic      string
	TopicID    kafkaproto.TopicID
	Partitions []FetchedOffset
}

// FetchedOffset is a committed offset. If the partition has none, Offset and LeaderEpoch are -1 and Metadata is empty.
type FetchedOffset struct {
	Partition   kafkaproto.PartitionID
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch
	Metadata    *string
	Err         error
}

// DeleteOffsets deletes committed offsets (OffsetDelete, API key 47). The response is a []OffsetCommitResult with one
// entry per partition, or Reply.Err. Partitions of a topic to which a member is subscribed fail with
// GROUP_SUBSCRIBED_TO_TOPIC.
type DeleteOffsets struct {
	Group  string
	Topics []OffsetFetchTopic
}

// DeleteGroup deletes a group and its offsets (API key 42). The response is nil, or a Reply.Err such as NON_EMPTY_GROUP
// or GROUP_ID_NOT_FOUND.
type DeleteGroup struct {
	Group string
}

// ListGroups lists the groups of this machine (API key 16). Filters are case-insensitive, and an empty filter matches
// every group. The response is a []ListedGroup.
type ListGroups struct {
	States []string
	Types  []string // "classic", "consumer", "share", "streams"
}

// ListedGroup is an entry of the response to ListGroups.
type ListedGroup struct {
	Group        string
	ProtocolType string
	State        string
	Type         string
}

// Overview requests a summary of all groups of this machine, for telemetry. The response is a []GroupOverview, sorted
// by group ID.
type Overview struct{}

// GroupOverview is a group with its members and committed offsets. It omits the pending offsets of open
// transactions.
type GroupOverview struct {
	ListedGroup
	Topics     []TopicPositions // sorted by name
	Membership diagnosis.Membership
}

// TopicPositions are the committed offsets of a topic.
type TopicPositions struct {
	Topic      string
	TopicID    kafkaproto.TopicID // zero if unknown
	Partitions []Position         // sorted by partition
	Subscribed bool               // a member is, or may be, subscribed to the topic
}

// Position is the committed offset of one partition.
type Position struct {
	Partition  kafkaproto.PartitionID
	Offset     kafkaproto.Offset
	CommitTime kafkaproto.Timestamp
}

// TopicsDeleted notifies the machine that topics were deleted, so that it deletes their committed offsets. It has no
// response. An offset whose topic ID is known and differs from the one in IDs is kept, because it belongs to a
// re-created topic.
type TopicsDeleted struct {
	Topics []string
	IDs    []kafkaproto.TopicID // parallel to Topics; optional
}

// Metadata replaces the machine's options and its view of the topics. It has no response.
type Metadata struct {
	Options Options
	Topics  topics.Snapshot
}

// TimerFired notifies the machine that a machine.Timer has expired. It has no response.
type TimerFired struct {
	Key string
}

// Options is the configuration of the group coordinator. The comments name Kafka's properties.
type Options struct {
	Classic          classic.Options
	Consumer         consumer.Options
	Share            share.Options
	Streams          streams.Options
	MaxMetadataBytes int           // offset.metadata.max.bytes
	OffsetRetention  time.Duration // offsets.retention.minutes
	RetentionCheck   time.Duration // offsets.retention.check.interval.ms
	MaxBatchBytes    int           // max batch size of the log; 0 means slightly less than Kafka's default
}
