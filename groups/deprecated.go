package groups

import (
	"cmp"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

type (
	// Deprecated: Use [classic.JoinGroup].
	JoinGroup = classic.JoinGroup
	// Deprecated: Use [classic.Protocol].
	Protocol = classic.Protocol
	// Deprecated: Use [classic.JoinGroupResponse].
	JoinGroupAnswer = classic.JoinGroupResponse
	// Deprecated: Use [classic.JoinedMember].
	JoinedMember = classic.JoinedMember
	// Deprecated: Use [classic.SyncGroup].
	SyncGroup = classic.SyncGroup
	// Deprecated: Use [classic.Assignment].
	Assignment = classic.Assignment
	// Deprecated: Use [classic.SyncGroupResponse].
	SyncGroupAnswer = classic.SyncGroupResponse
	// Deprecated: Use [classic.Heartbeat].
	Heartbeat = classic.Heartbeat
	// Deprecated: Use [classic.LeaveGroup].
	LeaveGroup = classic.LeaveGroup
	// Deprecated: Use [classic.LeavingMember].
	LeavingMember = classic.LeavingMember
	// Deprecated: Use [classic.LeaveResult].
	LeaveAnswer = classic.LeaveResult
	// Deprecated: Use [classic.DescribeGroup].
	DescribeGroup = classic.DescribeGroup
	// Deprecated: Use [classic.DescribedGroup].
	DescribedGroup = classic.DescribedGroup
	// Deprecated: Use [classic.DescribedMember].
	DescribedMember = classic.DescribedMember
)

// PartitionFor returns the partition of __consumer_offsets that holds a group.
//
// Deprecated: Use [kafkaproto.CoordinatorPartition].
func PartitionFor(group string, partitions int32) int32 {
	return kafkaproto.CoordinatorPartition(group, partitions)
}

// applyDeprecated fills the unset fields of Classic from their deprecated counterparts.
func (o *Options) applyDeprecated() {
	o.Classic.InitialRebalanceDelay = cmp.Or(o.Classic.InitialRebalanceDelay, o.InitialRebalanceDelay)
	o.Classic.MinSessionTimeout = cmp.Or(o.Classic.MinSessionTimeout, o.MinSessionTimeout)
	o.Classic.MaxSessionTimeout = cmp.Or(o.Classic.MaxSessionTimeout, o.MaxSessionTimeout)
	o.Classic.MaxSize = cmp.Or(o.Classic.MaxSize, o.MaxSize)
}

type (
	// Deprecated: Use [OffsetCommitResult].
	OffsetCommitAnswer = OffsetCommitResult
	// Deprecated: Use [OffsetFetchResponse].
	OffsetFetchAnswer = OffsetFetchResponse
)
