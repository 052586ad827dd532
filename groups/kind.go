package groups

import (
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// commitValidator validates the offset commit for one partition. A nil commitValidator allows all partitions.
type commitValidator = func(kafkaproto.TopicID, kafkaproto.PartitionID) error

// kind is the part of a group that depends on the group type: the members and their assignments. Each type is
// implemented by a subpackage, and reports its decisions to the machine.Step that it is given. It corresponds to
// Kafka's Group interface.
//
// Methods named May... validate a request, and return the error for the client if it must be rejected.
type kind interface {
	// Type, State and ProtocolType return the values that ListGroups reports.
	Type() string
	State() string
	ProtocolType() string
	// MemberCount returns the number of members.
	MemberCount() int
	// Observe returns the members, their partitions and their recent departures.
	Observe() diagnosis.Membership

	// Replay applies any record of the group except the tombstone that deletes it. live is true if a Step of this
	// machine has just produced the record, and false while the log is being loaded.
	Replay(offset int64, r machine.Record, live bool) error
	// Loaded is called once, when the log has been replayed and this node becomes the coordinator.
	Loaded(s *machine.Step)
	TimerFired(s *machine.Step, key string)

	// MayCommit validates the member of an OffsetCommit. In a classic group, a valid commit also extends the member's
	// session. knowsEpochs is OffsetCommit.KnowsEpochs.
	MayCommit(s *machine.Step, memberID string, instance *string, epoch int32, knowsEpochs bool) (commitValidator, error)
	// MayCommitInTransaction validates the member of a TxnOffsetCommit.
	MayCommitInTransaction(memberID string, instance *string, epoch int32) (commitValidator, error)
	// MayFetch validates the member of an OffsetFetch.
	MayFetch(memberID *string, epoch int32) error
	// Subscribes reports whether a member is, or may be, subscribed to the topic. Offsets of such a topic neither
	// expire nor can be deleted.
	Subscribes(topic string) bool
	// UnusedSince returns the time at which the retention period begins for an offset with the given commit time. ok is
	// false if the group's offsets cannot expire in its current state.
	UnusedSince(committed kafkaproto.Timestamp) (since kafkaproto.Timestamp, ok bool)

	// MayDelete and MayDeleteOffsets validate DeleteGroups and OffsetDelete requests against the state of the group.
	MayDelete() error
	MayDeleteOffsets() error
	// Unused reports whether the group has neither members nor pending members, so that it can expire or change its
	// type.
	Unused() bool
	// Delete writes the tombstones of the group's own records.
	Delete(s *machine.Step)
}
