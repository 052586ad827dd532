package classic

import "time"

// This file defines member requests and their responses. The caller supplies times and new IDs. Types named ...Response or ...Result
// are responses. A response has its own Err field if Kafka's response carries other fields along with an error;
// otherwise the error is in Reply.Err.

// JoinGroup joins or rejoins a classic group (API key 11). The response is a JoinGroupResponse. It usually comes from a
// later step: the one in which the last member joins or the join timer fires.
type JoinGroup struct {
	Group             string
	MemberID          string // empty for a new member
	InstanceID        *string
	ClientID          string
	ClientHost        string // in Kafka's format, "/1.2.3.4"
	NewMemberID       string // ID to issue if the member needs one: client or instance ID, "-", random UUID
	SessionTimeout    time.Duration
	RebalanceTimeout  time.Duration // the session timeout for version 0, which lacks the field
	ProtocolType      string
	Protocols         []Protocol
	Reason            string
	RequireKnownID    bool // version 4 and later: a new dynamic member first gets MEMBER_ID_REQUIRED (KIP-394)
	CanSkipAssignment bool // version 9 and later: a rejoining static leader can skip the assignment (KIP-814)
}

// Protocol is a client-side assignor that a member supports, with the member's metadata for it, such as a subscription.
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinGroupResponse is the response to JoinGroup. If Err is set, Generation is -1, and MemberID is the one that Kafka
// would return.
type JoinGroupResponse struct {
	Err            error
	Generation     int32
	ProtocolType   *string
	Protocol       *string // nil on error; encoded as an empty string in versions without null
	Leader         string
	SkipAssignment bool
	MemberID       string
	Members        []JoinedMember // only for the leader
}

// JoinedMember describes a member to the leader.
type JoinedMember struct {
	MemberID   string
	InstanceID *string
	Metadata   []byte
}

// SyncGroup requests the member's assignment (API key 14). The leader's request also supplies the assignments of all
// members. The response is a SyncGroupResponse.
type SyncGroup struct {
	Group        string
	MemberID     string
	InstanceID   *string
	Generation   int32
	ProtocolType *string // version 5 and later; nil skips the check
	Protocol     *string
	Assignments  []Assignment // only from the leader
}

// Assignment is the opaque assignment that the leader computed for one member.
type Assignment struct {
	MemberID string
	Data     []byte
}

// SyncGroupResponse is the response to SyncGroup.
type SyncGroupResponse struct {
	Err          error
	ProtocolType *string
	Protocol     *string
	Assignment   []byte
}

// Heartbeat keeps a member's session alive (API key 12). The response is nil, or Reply.Err.
type Heartbeat struct {
	Group      string
	MemberID   string
	InstanceID *string
	Generation int32
}

// LeaveGroup removes members (API key 13). The response is a []LeaveResult in the order of Members, or Reply.Err.
type LeaveGroup struct {
	Group   string
	Members []LeavingMember
}

// LeavingMember identifies a member by member ID, or a static member by instance ID.
type LeavingMember struct {
	MemberID   string
	InstanceID *string
	Reason     string
}

// LeaveResult is the result for one member of a LeaveGroup.
type LeaveResult struct {
	MemberID   string
	InstanceID *string
	Err        error
}

// DescribeGroup describes a classic group (API key 15). The response is a DescribedGroup, or Reply.Err. A nonexistent
// group is reported as Dead without an error, which the broker converts to GROUP_ID_NOT_FOUND for version 6 and later.
type DescribeGroup struct {
	Group string
}

// DescribedGroup is the response to DescribeGroup.
type DescribedGroup struct {
	State        string // Empty, PreparingRebalance, CompletingRebalance, Stable, Dead
	IsOtherKind  bool   // State is Dead because the ID belongs to a group of another type
	ProtocolType string
	Protocol     string // empty unless the group is Stable
	Members      []DescribedMember
}

// DescribedMember describes a member. Metadata is its metadata for the selected protocol, and is empty unless the group
// is Stable.
type DescribedMember struct {
	MemberID   string
	InstanceID *string
	ClientID   string
	ClientHost string
	Metadata   []byte
	Assignment []byte
}

// Options is the configuration of classic groups. The comments name Kafka's properties.
type Options struct {
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms
	MinSessionTimeout     time.Duration // group.min.session.timeout.ms
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms
	MaxSize               int           // group.max.size
}
