package streams

import (
	"strings"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
)

// firstEpoch is the group epoch and assignment epoch of a new group.
const firstEpoch int32 = 1

// assignorName is the name of the only assignor for streams groups.
const assignorName = "sticky"

// Group is a streams group. Kafka: StreamsGroup.
type Group struct {
	membership
	cluster *Cluster

	// The remaining fields are not persisted.
	configuration   *configuration // nil until it is computed
	topicsVersion   int64          // version of the topic metadata when configuration was last checked
	topicsHash      uint64         // current metadata hash of the required topics
	initialDelayEnd time.Time      // end of the initial rebalance delay; zero if it is not running
	endpointEpoch   int32          // increases when an endpoint or its tasks change
	shutDownBy      string         // the member that requested the application's shutdown
	departures      diagnosis.Departures
}

// membership is the persistent state of a group, and the indexes derived from it. A step applies each record as soon as
// it writes it (see write.go). Loading applies the records through the same setters.
type membership struct {
	id  string
	log epochs.Log
	groupEpoch
	targetEpoch int32 // assignment epoch: the group epoch of the target assignment
	targetAt    int64 // when the target was computed, in Unix milliseconds; 0 if unknown
	topology    *Topology
	inputs      map[string]string // ID of the subtopology that reads each topic
	members     map[string]*member
	order       []*member               // sorted by ID
	static      map[string]*member      // by instance ID
	owners      map[assign.Task]*member // owner of each active task, including those pending revocation
}

// member is a member of a streams group: one stream thread of a Kafka Streams application.
type member struct {
	id string
	description
	current
	target    Tasks
	hasTarget bool // the log has a record for target

	offsets, ends  []assign.TaskOffset // last reported task offsets and end offsets; not persisted
	session        machine.Session
	rebalance      machine.Session    // deadline for revoking tasks
	cachedResponse *HeartbeatResponse // reused for heartbeats that change nothing
	cachedSettings Settings           // the settings for which cachedResponse is valid
}

func (mb *member) rebalanceTime() time.Duration {
	return time.Duration(mb.rebalanceTimeout) * time.Millisecond
}

// Cluster is the configuration and topic metadata that all streams groups share. The machine may change it between
// steps.
type Cluster struct {
	Options
	Topics topics.Snapshot
}

// New returns an empty group, and writes no record.
func New(id string, c *Cluster) *Group {
	id = strings.Clone(id)
	return &Group{cluster: c, topicsVersion: -1, membership: membership{
		id: id, log: epochs.Log(id), groupEpoch: newGroupEpoch(firstEpoch), targetEpoch: firstEpoch,
		members: map[string]*member{}, static: map[string]*member{}, owners: map[assign.Task]*member{},
	}}
}
