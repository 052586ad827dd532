package consumer

import (
	"strings"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Group is a consumer group.
type Group struct {
	membership
	cluster *Cluster

	// What no record tells.
	topicsSeen  int64 // version of the topics that hash was compared with
	search      *search
	lostMembers bool // some have left, and the group is about to become a classic one
}

// membership is what the log tells of a group, and what follows from that. It changes by the set functions alone: a step that writes a record calls them
// at once, because what it decides next builds on that, and a load calls them for each record that it reads.
type membership struct {
	id          string
	log         epochs.Log
	epoch       int32  // rises with each change of members, subscriptions or topics
	hash        uint64 // of the topics that members are subscribed to
	targetEpoch int32  // the epoch that the target assignment is for
	targetAt    int64  // when it was made, in milliseconds; 0: not known
	members     map[string]*member
	order       []*member          // by id
	static      map[string]*member // by instance id
	patterns    map[string]*pattern
	// hasPartitionMetadata: the log has a record that only older versions of Kafka write.
	hasPartitionMetadata bool

	subscribers topics.Counts                            // by topic: how many members name it, and patterns match it
	owners      map[kafkaproto.TopicID]map[int32]*member // who has each partition, or has yet to give it up
}

// member of a consumer group. One that speaks the classic protocol is like the others, but for what classic_* files say.
type member struct {
	id string
	subscription
	current
	target    assign.Partitions
	hasTarget bool // the log has a record of target

	session   machine.Session
	rebalance machine.Session  // it must have given up partitions before this ends
	join      machine.Session  // of a classic member: when it must have joined again
	sync      machine.Session  // of a classic member: when it must have asked for its assignment
	quiet     *HeartbeatAnswer // the answer to a heartbeat that changes nothing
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
		id: id, log: epochs.Log(id), epoch: 1, targetEpoch: epochs.None, members: map[string]*member{}, static: map[string]*member{},
		patterns: map[string]*pattern{}, subscribers: topics.Counts{}, owners: map[kafkaproto.TopicID]map[int32]*member{},
	}}
}
