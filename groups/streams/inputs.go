package streams

import (
	"time"

	"github.com/streambus/streambus/groups/assign"
)

// Heartbeat is what a member says every few seconds: that it is there, what it is and what it runs (key 88). Answered with *HeartbeatAnswer, or Reply.Err.
type Heartbeat struct {
	Group            string
	MemberID         string // chosen by the member
	Epoch            int32  // 0: it joins; -1: it leaves; -2: a static member leaves and will be back
	InstanceID       *string
	Rack             *string
	ClientID         string
	ClientHost       string        // "/1.2.3.4", as Kafka has it
	RebalanceTimeout time.Duration // -1 ms: as it was
	Process          *string       // the process that it is a thread of; nil: as it was
	Endpoint         *Endpoint     // where the process answers queries; nil: as it was, when it joins none
	Tags             []Pair        // nil: as they were
	Topology         *Topology     // only when it joins
	// Active, Standby and Warmup are the tasks that the member has; nil: what it had. Either all are set or none.
	Active, Standby, Warmup *assign.Tasks
	// Offsets are how far the state of tasks is, and Ends how far it could be; nil: as they were.
	Offsets, Ends []assign.TaskOffset
	EndpointEpoch int32 // of the endpoints that it knows
	ShutDown      bool  // all members are to end
	KnowsTags     bool  // it may be told that tags are missing
}

// HeartbeatAnswer answers Heartbeat. It must not be changed.
type HeartbeatAnswer struct {
	MemberID       string
	Epoch          int32
	Interval       time.Duration // until the next heartbeat
	OffsetInterval time.Duration // between two reports of offsets
	RecoveryLag    int64         // who lacks no more records of a task's state may run it
	Statuses       []Status
	// Active, Standby and Warmup are what the member is to run, if IsAssigned is set. Else that has not changed.
	Active, Standby, Warmup assign.Tasks
	IsAssigned              bool
	// Endpoints are those of all members, if TellsEndpoints is set. Else they have not changed.
	Endpoints      []EndpointPartitions
	TellsEndpoints bool
	EndpointEpoch  int32
	// MissingTopics are to be created. The group goes on when they exist.
	MissingTopics []InternalTopic
}

// Status tells a member of something that stands in its way.
type Status struct {
	Code StatusCode
	Text string
}

// StatusCode is the kind of a Status, with Kafka's numbers.
type StatusCode int8

const (
	StaleTopology          StatusCode = 0
	MissingSourceTopics    StatusCode = 1
	IncorrectlyPartitioned StatusCode = 2
	MissingInternalTopics  StatusCode = 3
	ShutdownApplication    StatusCode = 4
	AssignmentDelayed      StatusCode = 5
	MissingClientTags      StatusCode = 6
)

// Endpoint is where a process answers queries.
type Endpoint struct {
	Host string
	Port uint16
}

// EndpointPartitions says which partitions the state behind an endpoint comes from.
type EndpointPartitions struct {
	Endpoint        Endpoint
	Active, Standby []TopicPartitions
}

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// DescribeGroup describes a streams group (key 89). Answered with DescribedGroup, or Reply.Err: GROUP_ID_NOT_FOUND.
type DescribeGroup struct {
	Group string
}

// DescribedGroup answers DescribeGroup.
type DescribedGroup struct {
	State       string // Empty, NotReady, Assigning, Reconciling, Stable
	Epoch       int32
	TargetEpoch int32
	Assignor    string
	Topology    Topology // sorted; with the numbers of partitions that internal topics have, if all of them exist
	Members     []DescribedMember
}

// DescribedMember is a member with what it runs and what it is to run.
type DescribedMember struct {
	MemberID      string
	InstanceID    *string
	Rack          *string
	Epoch         int32
	ClientID      string
	ClientHost    string
	TopologyEpoch int32
	Process       string
	Endpoint      *Endpoint
	Tags          []Pair
	Assigned      Tasks
	Target        Tasks
	Offsets, Ends []assign.TaskOffset
}

// Options are the properties of streams groups, with Kafka's names.
type Options struct {
	Settings                     // of groups without configs of their own
	OfGroup  map[string]Settings // of the others, by group
	MaxSize  int                 // group.streams.max.size
}

// Settings are the properties that each group may have for itself.
type Settings struct {
	SessionTimeout     time.Duration // group.streams.session.timeout.ms
	HeartbeatInterval  time.Duration // group.streams.heartbeat.interval.ms
	AssignmentInterval time.Duration // group.streams.assignment.interval.ms
	InitialDelay       time.Duration // group.streams.initial.rebalance.delay.ms
	OffsetInterval     time.Duration // group.streams.task.offset.interval.ms
	RecoveryLag        int64         // group.streams.acceptable.recovery.lag
	Standbys           int           // group.streams.num.standby.replicas
	RequiredTags       string        // group.streams.rack.aware.assignment.tags, with commas between them
}

// settings are the properties of this group.
func (g *Group) settings() Settings {
	if len(g.cluster.OfGroup) > 0 {
		if s, ok := g.cluster.OfGroup[g.id]; ok {
			return s
		}
	}
	return g.cluster.Settings
}
