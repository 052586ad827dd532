package share

import (
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/kafkaproto"
)

// Heartbeat is what a member says every few seconds: that it is there, and what it wants (key 76). Answered with *HeartbeatAnswer, or Reply.Err.
type Heartbeat struct {
	Group      string
	MemberID   string // chosen by the member
	Epoch      int32  // 0: it joins; -1: it leaves
	Rack       *string
	ClientID   string
	ClientHost string   // "/1.2.3.4", as Kafka has it
	Topics     []string // nil: as they were
}

// HeartbeatAnswer answers Heartbeat. It must not be changed.
type HeartbeatAnswer struct {
	MemberID string
	Epoch    int32
	Interval time.Duration // until the next heartbeat
	// Assigned is what the member is to fetch from, if IsAssigned is set. Else that has not changed.
	Assigned   assign.Partitions
	IsAssigned bool
}

// DescribeGroup describes a share group (key 77). Answered with DescribedGroup, or Reply.Err: GROUP_ID_NOT_FOUND.
type DescribeGroup struct {
	Group string
}

// DescribedGroup answers DescribeGroup.
type DescribedGroup struct {
	State       string // Empty, Stable
	Epoch       int32
	TargetEpoch int32
	Assignor    string
	Members     []DescribedMember
}

// DescribedMember is a member with what it has. Topics that do not exist any more are left out.
type DescribedMember struct {
	MemberID   string
	Rack       *string
	Epoch      int32
	ClientID   string
	ClientHost string
	Topics     []string
	Assigned   []NamedPartitions
}

// NamedPartitions are partitions of a topic with its name.
type NamedPartitions struct {
	Name string
	assign.TopicPartitions
}

// ListPartitions asks which partitions have a place where the group stands (key 90). Answered with []NamedPartitions. A group that does not exist has
// none.
type ListPartitions struct {
	Group string
}

// AlterOffsets has the group go on somewhere else (key 91). A group that does not exist begins with it; one with members is NON_EMPTY_GROUP. Answered
// with []AlteredTopic in the order of Topics, or Reply.Err.
type AlterOffsets struct {
	Group  string
	Topics []TopicOffsets
}

// TopicOffsets says where the group is to go on in a topic.
type TopicOffsets struct {
	Name       string
	Partitions []PartitionOffset
}

// PartitionOffset says where the group is to go on in a partition.
type PartitionOffset struct {
	Partition int32
	Start     kafkaproto.Offset
}

// AlteredTopic answers for a topic of AlterOffsets. ID is zero if there is no such topic.
type AlteredTopic struct {
	Name       string
	ID         kafkaproto.TopicID
	Partitions []AlteredPartition
}

// AlteredPartition answers for one partition.
type AlteredPartition struct {
	Partition int32
	Err       error
}

// DeleteOffsets forgets where the group stands in some topics (key 92). Answered with []DeletedTopic, or Reply.Err: GROUP_ID_NOT_FOUND, NON_EMPTY_GROUP.
type DeleteOffsets struct {
	Group  string
	Topics []string
}

// DeletedTopic answers for a topic of DeleteOffsets.
type DeletedTopic struct {
	Name string
	ID   kafkaproto.TopicID
	Err  error
}

// StateChange is the message of a machine.Send to the share coordinator of a partition: the state that it keeps for the group begins anew, or is deleted.
// The outcome has no error once that is committed.
type StateChange struct {
	Group     string
	Topic     kafkaproto.TopicID
	Partition int32
	Delete    bool
	// StateEpoch fences whoever has read the state before.
	StateEpoch int32
	// Start is where the group begins; NoOffset: where its share.auto.offset.reset says when the first record is asked for.
	Start kafkaproto.Offset

	from   *Group
	change *change
}

// Options are the properties of share groups, with Kafka's names.
type Options struct {
	Times                    // of groups without configs of their own
	OfGroup map[string]Times // of the others, by group
	MaxSize int              // group.share.max.size
	// InitializeRetry is the longest pause before a share coordinator that has refused is asked again (group.share.initialize.retry.interval.ms).
	InitializeRetry time.Duration
}

// Times are the properties that each group may have for itself.
type Times struct {
	SessionTimeout     time.Duration // group.share.session.timeout.ms
	HeartbeatInterval  time.Duration // group.share.heartbeat.interval.ms
	AssignmentInterval time.Duration // group.share.assignment.interval.ms
}

// times are the properties of this group.
func (g *Group) times() Times {
	if t, ok := g.cluster.OfGroup[g.id]; ok {
		return t
	}
	return g.cluster.Times
}
