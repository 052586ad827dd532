package streams

import (
	"strings"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
)

// firstEpoch is the epoch of a group that nobody has joined yet, and of its target assignment.
const firstEpoch int32 = 1

// assignorName is the only assignor that streams groups have.
const assignorName = "sticky"

// Group is a streams group.
type Group struct {
	membership
	cluster *Cluster

	// What no record tells.
	configuration *configuration // nil: not known
	topicsSeen    int64          // version of the topics that it was made for
	topicsHash    uint64         // of the topics that the topology needs
	beginAt       time.Time      // until then a new group waits for more members; zero: it does not
	endpointEpoch int32          // rises when an endpoint or what is behind it changes
	shutDownBy    string         // the member that has asked all to end
}

// membership is what the log tells of a group, and what follows from that. It changes by the set functions alone: a step that writes a record calls them
// at once, and a load calls them for each record that it reads.
type membership struct {
	id  string
	log epochs.Log
	groupEpoch
	targetEpoch int32 // the epoch that the target assignment is for
	targetAt    int64 // when it was made, in milliseconds; 0: not known
	topology    *Topology
	inputs      map[string]string // which subtopology reads a topic
	members     map[string]*member
	order       []*member               // by id
	static      map[string]*member      // by instance id
	owners      map[assign.Task]*member // who has each active task, or has yet to give it up
}

// member of a streams group: a thread of a Kafka Streams application.
type member struct {
	id string
	description
	current
	target    Tasks
	hasTarget bool // the log has a record of target

	offsets, ends []assign.TaskOffset // what it has said last; in no record
	session       machine.Session
	rebalance     machine.Session  // it must have given up tasks before this ends
	quiet         *HeartbeatAnswer // the answer to a heartbeat that changes nothing
	quietUnder    Settings         // it was made under these
}

func (mb *member) rebalanceTime() time.Duration {
	return time.Duration(mb.rebalanceTimeout) * time.Millisecond
}

// Cluster is what groups are told of the cluster. The machine may change it between steps.
type Cluster struct {
	Options
	Topics topics.Snapshot
}

// New makes a group without members, of which no record tells.
func New(id string, c *Cluster) *Group {
	id = strings.Clone(id)
	return &Group{cluster: c, topicsSeen: -1, membership: membership{
		id: id, log: epochs.Log(id), groupEpoch: newGroupEpoch(firstEpoch), targetEpoch: firstEpoch,
		members: map[string]*member{}, static: map[string]*member{}, owners: map[assign.Task]*member{},
	}}
}
