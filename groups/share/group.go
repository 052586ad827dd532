package share

import (
	"cmp"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/machine"
)

// assignorName is the only assignor that share groups have.
const assignorName = "simple"

// Group is a share group.
type Group struct {
	membership
	cluster *Cluster

	// What no record tells.
	topicsSeen int64 // version of the topics that hash was compared with
	settled    bool  // all partitions are ready and have a member; false: not known
	deleted    bool
	initializing
}

// membership is what the log tells of a group, and what follows from that. It changes by the set functions alone: a step that writes a record calls them
// at once, and a load calls them for each record that it reads.
type membership struct {
	id          string
	log         epochs.Log
	epoch       int32  // rises with each change of members, subscriptions, topics or ready partitions
	hash        uint64 // of the topics that members are subscribed to
	targetEpoch int32  // the epoch that the target assignment is for
	targetAt    int64  // when it was made, in milliseconds; 0: not known
	members     map[string]*member
	order       []*member     // by id
	subscribers topics.Counts // by topic: how many members name it
	states      states
}

type member struct {
	id string
	subscription
	current
	target    assign.Partitions
	hasTarget bool // the log has a record of target

	session machine.Session
	quiet   *HeartbeatAnswer // the answer to a heartbeat that changes nothing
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
		id: id, log: epochs.Log(id), epoch: 1, targetEpoch: epochs.None, members: map[string]*member{}, subscribers: topics.Counts{},
	}}
}

// findOrAdd returns a member, which the first of its records adds.
func (g *membership) findOrAdd(id string) *member {
	if mb := g.members[id]; mb != nil {
		return mb
	}
	mb := &member{id: id, current: current{previous: epochs.None}}
	g.members[id] = mb
	i, _ := slices.BinarySearchFunc(g.order, id, func(m *member, id string) int { return cmp.Compare(m.id, id) })
	g.order = slices.Insert(g.order, i, mb)
	return mb
}

func (g *membership) removeMember(id string) {
	if mb := g.members[id]; mb != nil {
		g.subscribers.Add(mb.topics, -1)
		delete(g.members, id)
		g.order = slices.DeleteFunc(g.order, func(m *member) bool { return m == mb })
	}
}

func (g *membership) setSubscription(id string, x *subscription) {
	mb := g.findOrAdd(id)
	g.subscribers.Add(mb.topics, -1)
	mb.subscription = *x
	g.subscribers.Add(x.topics, 1)
}

func (g *membership) setTarget(id string, x assign.Partitions, exists bool) {
	if exists || g.members[id] != nil {
		mb := g.findOrAdd(id)
		mb.target, mb.hasTarget = x, exists
	}
}

func (g *membership) setCurrent(id string, x *current, exists bool) {
	if exists || g.members[id] != nil {
		mb := g.findOrAdd(id)
		mb.current, mb.quiet = *x, nil
	}
}
