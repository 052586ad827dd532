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

// assignorName is the name of the only assignor for share groups.
const assignorName = "simple"

// Group is a share group. Kafka: ShareGroup.
type Group struct {
	membership
	cluster *Cluster

	// The remaining fields are not persisted.
	topicsVersion int64 // version of the topic metadata when hash was last checked
	settled       bool  // all partitions are known to be initialized and assigned
	deleted       bool
	initializing
}

// membership is the persistent state of a group, and the indexes derived from it. A step applies each record as soon as
// it writes it (see write.go). Loading applies the records through the same setters.
type membership struct {
	id          string
	log         epochs.Log
	epoch       int32  // group epoch; increases when members, subscriptions, topics or ready partitions change
	hash        uint64 // metadata hash of the subscribed topics
	targetEpoch int32  // assignment epoch: the group epoch of the target assignment
	targetAt    int64  // when the target was computed, in Unix milliseconds; 0 if unknown
	members     map[string]*member
	order       []*member     // sorted by ID
	subscribers topics.Counts // number of subscribed members of each topic
	states      states
}

type member struct {
	id string
	subscription
	current
	target    assign.Partitions
	hasTarget bool // the log has a record for target

	session        machine.Session
	cachedResponse *HeartbeatResponse // reused for heartbeats that change nothing
}

// Cluster is the configuration and topic metadata that all share groups use. The machine may change it between steps.
type Cluster struct {
	Options
	Topics topics.Snapshot
}

// New returns an empty group, and writes no record.
func New(id string, c *Cluster) *Group {
	id = strings.Clone(id)
	return &Group{cluster: c, topicsVersion: -1, membership: membership{
		id: id, log: epochs.Log(id), epoch: 1, targetEpoch: epochs.None, members: map[string]*member{}, subscribers: topics.Counts{},
	}}
}

// findOrAdd returns the member with the ID, and adds it if necessary. Any of a member's records may be the first to be
// replayed.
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
		mb.current, mb.cachedResponse = *x, nil
	}
}
