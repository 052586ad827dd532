package classic

import (
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// consumerProtocol is the protocol type of consumers, whose metadata and assignments use Kafka's ConsumerProtocol
// format.
const consumerProtocol = "consumer"

// membership holds the members of a group and their generation.
type membership struct {
	id             string
	state          state
	previous       state // the previous state; empty during the initial rebalance
	generation     int32
	protocolType   string               // empty for a simple group
	protocol       *string              // selected by the members' votes
	leader         string               // member ID; empty if there are no members
	stateTimestamp kafkaproto.Timestamp // time of the last state transition

	members      map[string]*member
	order        []*member          // members in join order, for deterministic iteration
	static       map[string]*member // by instance ID
	supported    map[string]int     // number of members that support each protocol
	waitingJoins int                // members with a waiting JoinGroup
	pendingSyncs int                // members that have not sent SyncGroup in this generation

	subscribed         map[string]struct{} // topics to which members are subscribed
	subscriptionsKnown bool                // subscribed is valid; false if the subscriptions cannot be decoded
}

func (g *membership) isConsumer() bool { return g.protocolType == consumerProtocol }

func (g *membership) isLeader(memberID string) bool { return g.leader != "" && g.leader == memberID }

// transitionTo changes the state and records the time. For an empty group, offset retention is measured from that time.
func (g *membership) transitionTo(s state, now time.Time) {
	g.previous, g.state, g.stateTimestamp = g.state, s, toTimestamp(now)
}

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (g *membership) rebalanceTimeout() time.Duration {
	var longest time.Duration
	for _, mb := range g.order {
		longest = max(longest, mb.rebalanceTimeout)
	}
	return longest
}

// add adds a member. The first member determines the protocol type, and becomes the leader.
func (g *membership) add(mb *member) {
	if g.members == nil {
		g.members, g.static, g.supported = map[string]*member{}, map[string]*member{}, map[string]int{}
	}
	if len(g.members) == 0 {
		g.protocolType = mb.protocolType
	}
	if g.leader == "" {
		g.leader = mb.id
	}
	g.members[mb.id] = mb
	g.order = append(g.order, mb)
	if mb.instance != nil {
		g.static[*mb.instance] = mb
	}
	g.countProtocols(mb, 1)
}

// remove removes a member. If it was the leader, the oldest remaining member becomes the leader. The caller must have
// completed the member's waiting requests.
func (g *membership) remove(mb *member) {
	delete(g.members, mb.id)
	g.order = slices.DeleteFunc(g.order, func(o *member) bool { return o == mb })
	if mb.instance != nil {
		delete(g.static, *mb.instance)
	}
	g.countProtocols(mb, -1)
	g.clearPendingSync(mb)
	if g.leader == mb.id {
		g.leader = ""
		if len(g.order) > 0 {
			g.leader = g.order[0].id
		}
	}
	if len(g.members) == 0 {
		g.members, g.order, g.static, g.supported = nil, nil, nil, nil
	}
}

// replace substitutes mb for the static member old, keeping its position and any leadership.
func (g *membership) replace(old, mb *member) {
	g.clearPendingSync(old)
	delete(g.members, old.id)
	g.members[mb.id] = mb
	g.order[slices.Index(g.order, old)] = mb
	g.static[*mb.instance] = mb
	if g.leader == old.id {
		g.leader = mb.id
	}
}

// clearPendingSync records that the group no longer waits for the member's SyncGroup.
func (g *membership) clearPendingSync(mb *member) {
	if mb.pendingSync {
		mb.pendingSync = false
		g.pendingSyncs--
	}
}

// validate returns the member that a request identifies, or the error for the client.
func (g *membership) validate(memberID string, instance *string) (*member, error) {
	if instance != nil {
		owner := g.static[*instance]
		if owner == nil {
			return nil, kafkaproto.ErrUnknownMemberID
		}
		if owner.id != memberID {
			return nil, kafkaproto.ErrFencedInstanceID
		}
	}
	mb := g.members[memberID]
	if mb == nil {
		return nil, kafkaproto.ErrUnknownMemberID
	}
	return mb, nil
}

// electLeader makes sure that the leader has a JoinGroup waiting, by replacing it if necessary. It returns false if no
// member has joined.
func (g *membership) electLeader() bool {
	leader := g.members[g.leader]
	if leader == nil {
		return false
	}
	if leader.join.waiting {
		return true
	}
	for _, mb := range g.order {
		if mb.join.waiting {
			g.leader = mb.id
			return true
		}
	}
	return false
}

// nextGeneration increments the generation and selects its protocol. The group becomes CompletingRebalance, or Empty if
// it has no members. Kafka: ClassicGroup.initNextGeneration.
func (g *membership) nextGeneration(now time.Time) {
	g.generation++
	g.clearPendingSyncs()
	if len(g.members) == 0 {
		g.protocol = nil
		g.readSubscriptions()
		g.transitionTo(empty, now)
		return
	}
	p := g.chooseProtocol()
	g.protocol = &p
	g.readSubscriptions()
	g.transitionTo(completingRebalance, now)
}

func (g *membership) clearPendingSyncs() {
	for _, mb := range g.order {
		g.clearPendingSync(mb)
	}
}

// protocolTypeOrNil returns the protocol type for responses, in which none is null.
func (g *membership) protocolTypeOrNil() *string {
	if g.protocolType == "" {
		return nil
	}
	return &g.protocolType
}
