package classic

import "time"

// Member requests and their responses. The caller supplies times and new ids. A response has its own Err if Kafka's has other fields
// besides the error; otherwise the error is in Reply.Err.

// JoinGroup asks to become or stay a member of a classic group (key 11). Answered with JoinGroupAnswer, often by a later
// step: that of the last member that joins, or of a timer.
type JoinGroup struct {
	Group             string
	MemberID          string // empty: a new member
	InstanceID        *string
	ClientID          string
	ClientHost        string // "/1.2.3.4", as Kafka has it
	NewMemberID       string // used if the member is new and gets an id: client id (or instance id), "-", a random UUID
	SessionTimeout    time.Duration
	RebalanceTimeout  time.Duration // version 0 has none: the session timeout
	ProtocolType      string
	Protocols         []Protocol
	Reason            string
	RequireKnownID    bool // from version 4 on: a dynamic member first gets MEMBER_ID_REQUIRED with its id
	CanSkipAssignment bool // from version 9 on: a static leader that rejoins may be told to skip the assignment (KIP-814)
}

// Protocol is one assignor with what the member says to it.
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinGroupAnswer answers JoinGroup. With Err set, MemberID is what Kafka would return and Generation is -1.
type JoinGroupAnswer struct {
	Err            error
	Generation     int32
	ProtocolType   *string
	Protocol       *string // nil with errors; the broker writes it as an empty string where nil can't be
	Leader         string
	SkipAssignment bool
	MemberID       string
	Members        []JoinedMember // for the leader only
}

// JoinedMember is what the leader is told of a member.
type JoinedMember struct {
	MemberID   string
	InstanceID *string
	Metadata   []byte
}

// SyncGroup brings the leader's assignments or asks for one's own (key 14). Answered with SyncGroupAnswer.
type SyncGroup struct {
	Group        string
	MemberID     string
	InstanceID   *string
	Generation   int32
	ProtocolType *string // from version 5 on; nil: not checked
	Protocol     *string
	Assignments  []Assignment // the leader's
}

// Assignment is what the leader decided for one member.
type Assignment struct {
	MemberID string
	Data     []byte
}

// SyncGroupAnswer answers SyncGroup.
type SyncGroupAnswer struct {
	Err          error
	ProtocolType *string
	Protocol     *string
	Assignment   []byte
}

// Heartbeat keeps a member alive (key 12). Answered with nil, or Reply.Err.
type Heartbeat struct {
	Group      string
	MemberID   string
	InstanceID *string
	Generation int32
}

// LeaveGroup takes members out (key 13). Answered with []LeaveAnswer, one for each of Members in order, or Reply.Err.
type LeaveGroup struct {
	Group   string
	Members []LeavingMember
}

// LeavingMember names a member by id, or a static one by instance id.
type LeavingMember struct {
	MemberID   string
	InstanceID *string
	Reason     string
}

// LeaveAnswer answers for one member of LeaveGroup.
type LeaveAnswer struct {
	MemberID   string
	InstanceID *string
	Err        error
}

// DescribeGroup describes a classic group (key 15). Answered with DescribedGroup, or Reply.Err. A group that does not
// exist is in state Dead, without error; the broker makes it GROUP_ID_NOT_FOUND from version 6 on.
type DescribeGroup struct {
	Group string
}

// DescribedGroup answers DescribeGroup.
type DescribedGroup struct {
	State        string // Empty, PreparingRebalance, CompletingRebalance, Stable, Dead
	IsOtherKind  bool   // a group that is Dead to those who ask for classic ones: it speaks another protocol
	ProtocolType string
	Protocol     string // only while Stable, else empty
	Members      []DescribedMember
}

// DescribedMember is a member with its metadata of the chosen protocol, which is empty unless the group is Stable.
type DescribedMember struct {
	MemberID   string
	InstanceID *string
	ClientID   string
	ClientHost string
	Metadata   []byte
	Assignment []byte
}

// Options are the properties of classic groups, with Kafka's names.
type Options struct {
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms
	MinSessionTimeout     time.Duration // group.min.session.timeout.ms
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms
	MaxSize               int           // group.max.size
}
