package classic

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Group is a classic group, or a "simple" group, which only stores offsets and has never had members or a protocol
// type. A nil Group represents a nonexistent group: Sync, Heartbeat and Leave respond with UNKNOWN_MEMBER_ID. Kafka:
// ClassicGroup.
//
// Replay restores membership from the group metadata record. During a rebalance, membership runs ahead of the log until
// the record of the new generation is written. The other fields are not persisted: requests and timers change them, and
// they start empty after a load.
type Group struct {
	membership
	o            *Options                    // owned by the machine, which may change them between steps
	pending      map[string]*machine.Session // member IDs issued with MEMBER_ID_REQUIRED and not yet used
	joinDeadline machine.Session             // when the join phase ends
	syncDeadline machine.Session             // when members that have not sent SyncGroup are removed
	initial      initialRebalance
	departures   diagnosis.Departures
}

// initialRebalance is the join phase of a previously empty group (KIP-134). It lasts group.initial.rebalance.delay.ms,
// and is extended by the same delay whenever more members have joined in the meantime, up to the rebalance timeout in
// total.
type initialRebalance struct {
	running   bool
	delay     time.Duration // duration of the current join timer
	remaining time.Duration // time left for further extensions
	joined    bool          // a member has joined since the timer was set
}

// New returns an empty group, and writes no record. The group reads o in every step.
func New(id string, o *Options) *Group {
	return &Group{o: o, membership: membership{id: id, stateTimestamp: kafkaproto.NoTimestamp}}
}

// allJoined reports whether every member has a JoinGroup waiting, and no pending member is still expected.
func (g *Group) allJoined() bool { return g.waitingJoins == len(g.members) && len(g.pending) == 0 }

// toTimestamp converts a time to the millisecond timestamp that records store.
func toTimestamp(t time.Time) kafkaproto.Timestamp { return kafkaproto.Timestamp(t.UnixMilli()) }

// delayedRequest is a JoinGroup or SyncGroup whose response is deferred to a later step. It is unused unless waiting is
// set.
type delayedRequest struct {
	requestID machine.Ticket
	waiting   bool
}
