package groups

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// mayCommit refuses an offset of one partition; nil: all are allowed.
type mayCommit = func(kafkaproto.TopicID, kafkaproto.PartitionID) error

// kind is the part of a group that differs between classic groups, consumer groups and others: its members, and how they share partitions.
// Each kind has a package in this folder. It decides by calling the machine.Step that it is given.
type kind interface {
	// Type, State and ProtocolType are the columns of ListGroups.
	Type() string
	State() string
	ProtocolType() string
	// MemberCount is the number of members.
	MemberCount() int

	// Replay applies a record of the group, but for the tombstone that deletes it; live: this node has just decided it.
	Replay(offset int64, r machine.Record, live bool) error
	// Loaded is called once, when this node leads.
	Loaded(s *machine.Step)
	TimerFired(s *machine.Step, key string)

	// MayCommit tells whether the caller may commit offsets, and extends its session. knowsEpochs is OffsetCommit.KnowsEpochs.
	MayCommit(s *machine.Step, memberID string, instance *string, epoch int32, knowsEpochs bool) (mayCommit, error)
	MayCommitInTransaction(memberID string, instance *string, epoch int32) (mayCommit, error)
	// MayFetch tells whether the caller may read committed offsets.
	MayFetch(memberID *string, epoch int32) error
	// Subscribes tells whether members may read offsets of the topic.
	Subscribes(topic string) bool
	// UnusedSince is the time since which an offset counts as unused, if it was committed at the given time; false while the group needs it.
	UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool)

	// MayDelete and MayDeleteOffsets refuse an admin as long as there are members.
	MayDelete() error
	MayDeleteOffsets() error
	// Unused tells whether the group has no members, and nobody is about to join.
	Unused() bool
	// Delete writes the tombstones of the group's own records.
	Delete(s *machine.Step)
}
