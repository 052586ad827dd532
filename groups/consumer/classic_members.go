package consumer

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Classic protocol members in a consumer group. They see their member epoch as the generation, and compute no assignments. JoinGroup
// returns immediately, SyncGroup returns the coordinator's assignment, and Heartbeat triggers a rejoin when partitions must be revoked or
// assigned.

// consumerProtocol is the protocol type of consumers.
const consumerProtocol = "consumer"

// Join takes a classic member one step further, like a heartbeat of the others. Kafka: GroupMetadataManager.classicGroupJoinToConsumerGroup.
func (g *Group) Join(s *machine.Step, t machine.Ticket, in *classic.JoinGroup) {
	mb, said, err := g.validateJoin(in)
	if err != nil {
		s.Answer(t, classic.JoinGroupAnswer{Err: err, Generation: -1}, nil)
		return
	}
	id := in.MemberID
	if id == "" {
		id = in.NewMemberID
		if in.InstanceID == nil && in.RequireKnownID {
			s.Answer(t, classic.JoinGroupAnswer{Err: kafkaproto.ErrMemberIDRequired, Generation: -1, MemberID: id}, nil)
			return
		}
	}
	if mb != nil && mb.id != id {
		mb = g.replaceStatic(s, mb, id)
	}
	var old subscription
	if mb != nil {
		old = mb.subscription
	}
	assignor, next := g.preferredAssignor(), joined(&old, in, said)
	if mb == nil || !next.equal(&old) {
		mb = g.writeSubscription(s, id, next)
	}
	changed := g.subscriptionChanged(s, &old, next, assignor, nil)
	g.updateTarget(s)
	g.reconcile(s, mb, changed, g.ownedOf(said), true)
	s.AllowParts()
	mb.join.Stop(s)
	mb.rebalance.Stop(s) // if it has spoken the consumer protocol until now
	g.extendSession(s, mb)
	g.extend(s, &mb.sync, syncTimer, mb, mb.rebalanceTime())
	protocolType, protocol := consumerProtocol, mb.classic.protocols[0].name
	s.Answer(t, classic.JoinGroupAnswer{Generation: mb.epoch, ProtocolType: &protocolType, Protocol: &protocol, MemberID: mb.id}, nil)
}

// validateJoin finds the member that joins, nil if it is a new one, and reads its subscription.
func (g *Group) validateJoin(in *classic.JoinGroup) (mb *member, said *kmsg.ConsumerMemberMetadata, err error) {
	if m := g.cluster.Migration; !m.Upgrade && !m.Downgrade {
		return nil, nil, kafkaproto.ErrInconsistentGroupProtocol
	}
	mb = g.members[in.MemberID]
	static := in.InstanceID != nil && g.static[*in.InstanceID] != nil
	switch {
	case mb == nil && !static && len(g.members) >= g.cluster.MaxSize:
		return nil, nil, kafkaproto.ErrGroupMaxSizeReached
	case !g.supports(in):
		return nil, nil, kafkaproto.ErrInconsistentGroupProtocol
	}
	if said = readSubscription(in.Protocols[0].Metadata); said == nil {
		return nil, nil, kafkaproto.ErrInconsistentGroupProtocol
	}
	if in.InstanceID == nil {
		return mb, said, nil
	}
	mb = g.static[*in.InstanceID]
	switch {
	case in.MemberID == "": // it has lost its id, and gets the place of who had its instance id
		return mb, said, nil
	case mb == nil:
		return nil, nil, kafkaproto.ErrUnknownMemberID
	case mb.id != in.MemberID:
		return nil, nil, kafkaproto.ErrFencedInstanceID
	}
	return mb, said, nil
}

// supports tells whether all classic members have one of the protocols that a new one names.
func (g *membership) supports(in *classic.JoinGroup) bool {
	if in.ProtocolType != consumerProtocol || len(in.Protocols) == 0 {
		return false
	}
	return slices.ContainsFunc(in.Protocols, func(p classic.Protocol) bool {
		return !slices.ContainsFunc(g.order, func(mb *member) bool {
			return mb.classic != nil && !slices.ContainsFunc(mb.classic.protocols, func(q classicProtocol) bool { return q.name == p.Name })
		})
	})
}

// joined returns the subscription of a member that has sent JoinGroup.
func joined(old *subscription, in *classic.JoinGroup, said *kmsg.ConsumerMemberMetadata) *subscription {
	next := *old
	next.clientID, next.clientHost, next.pattern = strings.Clone(in.ClientID), strings.Clone(in.ClientHost), ""
	next.rebalanceTimeout, next.topics = int32(in.RebalanceTimeout.Milliseconds()), epochs.SortedNames(said.Topics)
	if in.InstanceID != nil {
		next.instance = cloneString(in.InstanceID)
	}
	if said.Rack != nil && *said.Rack != "" {
		next.rack = cloneString(said.Rack)
	}
	next.classic = newClassicMember(in.SessionTimeout, in.Protocols)
	return &next
}

func newClassicMember(sessionTimeout time.Duration, protocols []classic.Protocol) *classicMember {
	c := &classicMember{sessionTimeout: int32(sessionTimeout.Milliseconds())}
	for _, p := range protocols {
		c.protocols = append(c.protocols, classicProtocol{strings.Clone(p.Name), slices.Clone(p.Metadata)})
	}
	return c
}

// Sync gives a classic member its assignment. Kafka: GroupMetadataManager.classicGroupSyncToConsumerGroup.
func (g *Group) Sync(s *machine.Step, t machine.Ticket, in *classic.SyncGroup) {
	mb, err := g.validateClassic(in.MemberID, in.InstanceID, in.Generation)
	switch {
	case err != nil:
	case in.ProtocolType != nil && *in.ProtocolType != consumerProtocol, in.Protocol != nil && *in.Protocol != mb.classic.protocols[0].name:
		err = kafkaproto.ErrInconsistentGroupProtocol
	case g.targetEpoch > mb.epoch && mb.state != unrevoked:
		err = g.toldToJoin(s, mb)
	}
	if err != nil {
		s.Answer(t, classic.SyncGroupAnswer{Err: err}, nil)
		return
	}
	mb.sync.Stop(s)
	g.extendSession(s, mb)
	s.Answer(t, classic.SyncGroupAnswer{ProtocolType: in.ProtocolType, Protocol: in.Protocol, Assignment: g.writtenAssignment(mb, mb.assigned.partitions())}, nil)
}

// Heartbeat prolongs a classic member's session, and tells it when it has to join again. Kafka:
// GroupMetadataManager.classicGroupHeartbeatToConsumerGroup.
func (g *Group) Heartbeat(s *machine.Step, in *classic.Heartbeat) error {
	mb, err := g.validateClassic(in.MemberID, in.InstanceID, in.Generation)
	if err != nil {
		return err
	}
	g.extendSession(s, mb)
	if mb.epoch < g.targetEpoch || mb.state == unrevoked || mb.state == unreleased && !g.waits(mb) {
		return g.toldToJoin(s, mb)
	}
	return nil
}

// toldToJoin begins the time that a classic member has to join again.
func (g *Group) toldToJoin(s *machine.Step, mb *member) error {
	if mb.join.TimerAt.IsZero() {
		g.extend(s, &mb.join, joinTimer, mb, mb.rebalanceTime())
	}
	return kafkaproto.ErrRebalanceInProgress
}

// waits tells whether others still have partitions that the member is to get.
func (g *membership) waits(mb *member) bool {
	for _, t := range mb.target {
		had := mb.assigned.of(t.Topic)
		for _, p := range t.Partitions {
			if _, has := slices.BinarySearch(had.partitions, p); !has && !g.isFree(t.Topic, p, mb) {
				return true
			}
		}
	}
	return false
}

// validateClassic finds the classic member that a request names.
func (g *Group) validateClassic(memberID string, instance *string, generation int32) (*member, error) {
	mb := g.members[memberID]
	if instance != nil {
		if mb = g.static[*instance]; mb != nil && mb.id != memberID {
			return nil, kafkaproto.ErrFencedInstanceID
		}
	}
	switch {
	case mb == nil || mb.classic == nil:
		return nil, kafkaproto.ErrUnknownMemberID
	case mb.epoch != generation:
		return nil, kafkaproto.ErrIllegalGeneration
	}
	return mb, nil
}

// Leave removes members, of either protocol. Kafka: GroupMetadataManager.classicGroupLeaveToConsumerGroup.
func (g *Group) Leave(s *machine.Step, in *classic.LeaveGroup) []classic.LeaveAnswer {
	out := make([]classic.LeaveAnswer, len(in.Members))
	var left []*member
	for i, who := range in.Members {
		out[i] = classic.LeaveAnswer{MemberID: who.MemberID, InstanceID: who.InstanceID}
		mb := g.members[who.MemberID]
		if who.InstanceID != nil {
			mb = g.static[*who.InstanceID]
		}
		switch {
		case mb == nil:
			out[i].Err = kafkaproto.ErrUnknownMemberID
		case who.MemberID != "" && who.MemberID != mb.id:
			out[i].Err = kafkaproto.ErrFencedInstanceID
		case !slices.Contains(left, mb):
			left = append(left, mb)
		}
	}
	g.remove(s, left...)
	return out
}

// readSubscription reads what a consumer says to an assignor; nil if it is malformed.
func readSubscription(metadata []byte) *kmsg.ConsumerMemberMetadata {
	said := kmsg.NewConsumerMemberMetadata()
	if said.ReadFrom(metadata) != nil {
		return nil
	}
	return &said
}

// ownedOf returns the partitions that a classic member says it has. Old clients say nothing: they have given up all before they join.
func (g *Group) ownedOf(said *kmsg.ConsumerMemberMetadata) (ps assign.Partitions) {
	for _, t := range said.OwnedPartitions {
		if topic, ok := g.cluster.Topics.Topic(t.Topic); ok {
			ps = append(ps, assign.TopicPartitions{Topic: topic.ID, Partitions: t.Partitions})
		}
	}
	return ps
}

// writtenAssignment returns partitions as consumers read them, in the version that the member's subscription has.
func (g *Group) writtenAssignment(mb *member, ps assign.Partitions) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	if said := readSubscription(mb.classic.protocols[0].metadata); said != nil {
		a.Version = said.Version
	}
	for _, t := range ps {
		if topic, ok := g.cluster.Topics.TopicByID(t.Topic); ok {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic.Name, Partitions: t.Partitions})
		}
	}
	return a.AppendTo(nil)
}
