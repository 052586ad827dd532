package consumer

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file handles classic protocol members in a consumer group. They see their member epoch as the generation, and
// compute no assignments. JoinGroup returns immediately, SyncGroup returns the coordinator's assignment, and Heartbeat
// triggers a rejoin when partitions must be revoked or assigned.

// consumerProtocol is the protocol type of consumers.
const consumerProtocol = "consumer"

// Join handles a JoinGroup, which advances a classic member's reconciliation as a ConsumerGroupHeartbeat does for other
// members. Kafka: GroupMetadataManager.classicGroupJoinToConsumerGroup.
func (g *Group) Join(s *machine.Step, t machine.Ticket, in *classic.JoinGroup) {
	mb, metadata, err := g.validateJoin(in)
	if err != nil {
		s.Reply(t, classic.JoinGroupResponse{Err: err, Generation: -1}, nil)
		return
	}
	id := in.MemberID
	if id == "" {
		id = in.NewMemberID
		if in.InstanceID == nil && in.RequireKnownID {
			s.Reply(t, classic.JoinGroupResponse{Err: kafkaproto.ErrMemberIDRequired, Generation: -1, MemberID: id}, nil)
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
	assignor, next := g.preferredAssignor(), subscriptionFromJoin(&old, in, metadata)
	if mb == nil || !next.equal(&old) {
		mb = g.writeSubscription(s, id, next)
	}
	changed := g.subscriptionChanged(s, &old, next, assignor, nil)
	g.updateTarget(s)
	g.reconcile(s, mb, changed, g.ownedOf(metadata), true)
	s.AllowParts()
	mb.join.Stop(s)
	mb.rebalance.Stop(s) // in case it used the consumer protocol until now
	g.extendSession(s, mb)
	g.extend(s, &mb.sync, syncTimer, mb, mb.rebalanceTime())
	protocolType, protocol := consumerProtocol, mb.classic.protocols[0].name
	s.Reply(t, classic.JoinGroupResponse{Generation: mb.epoch, ProtocolType: &protocolType, Protocol: &protocol, MemberID: mb.id}, nil)
}

// validateJoin returns the joining member, or nil for a new one, and its decoded subscription.
func (g *Group) validateJoin(in *classic.JoinGroup) (mb *member, metadata *kmsg.ConsumerMemberMetadata, err error) {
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
	if metadata = readSubscription(in.Protocols[0].Metadata); metadata == nil {
		return nil, nil, kafkaproto.ErrInconsistentGroupProtocol
	}
	if in.InstanceID == nil {
		return mb, metadata, nil
	}
	mb = g.static[*in.InstanceID]
	switch {
	case in.MemberID == "": // it joins without a member ID, and replaces any member with its instance ID
		return mb, metadata, nil
	case mb == nil:
		return nil, nil, kafkaproto.ErrUnknownMemberID
	case mb.id != in.MemberID:
		return nil, nil, kafkaproto.ErrFencedInstanceID
	}
	return mb, metadata, nil
}

// supports reports whether the request has a protocol that all classic members support.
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

// subscriptionFromJoin returns a member's subscription after a JoinGroup.
func subscriptionFromJoin(old *subscription, in *classic.JoinGroup, metadata *kmsg.ConsumerMemberMetadata) *subscription {
	next := *old
	next.clientID, next.clientHost, next.pattern = strings.Clone(in.ClientID), strings.Clone(in.ClientHost), ""
	next.rebalanceTimeout, next.topics = int32(in.RebalanceTimeout.Milliseconds()), epochs.SortedNames(metadata.Topics)
	if in.InstanceID != nil {
		next.instance = cloneString(in.InstanceID)
	}
	if metadata.Rack != nil && *metadata.Rack != "" {
		next.rack = cloneString(metadata.Rack)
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

// Sync responds with a classic member's assignment. Kafka: GroupMetadataManager.classicGroupSyncToConsumerGroup.
func (g *Group) Sync(s *machine.Step, t machine.Ticket, in *classic.SyncGroup) {
	mb, err := g.validateClassic(in.MemberID, in.InstanceID, in.Generation)
	switch {
	case err != nil:
	case in.ProtocolType != nil && *in.ProtocolType != consumerProtocol, in.Protocol != nil && *in.Protocol != mb.classic.protocols[0].name:
		err = kafkaproto.ErrInconsistentGroupProtocol
	case g.targetEpoch > mb.epoch && mb.state != unrevoked:
		err = g.requestRejoin(s, mb)
	}
	if err != nil {
		s.Reply(t, classic.SyncGroupResponse{Err: err}, nil)
		return
	}
	mb.sync.Stop(s)
	g.extendSession(s, mb)
	s.Reply(t, classic.SyncGroupResponse{ProtocolType: in.ProtocolType, Protocol: in.Protocol, Assignment: g.encodeAssignment(mb, mb.assigned.partitions())}, nil)
}

// Heartbeat extends a classic member's session. It returns REBALANCE_IN_PROGRESS if the member must rejoin: there is a
// newer target assignment, it has partitions to revoke, or the partitions that it was waiting for have been released.
// Kafka: GroupMetadataManager.classicGroupHeartbeatToConsumerGroup.
func (g *Group) Heartbeat(s *machine.Step, in *classic.Heartbeat) error {
	mb, err := g.validateClassic(in.MemberID, in.InstanceID, in.Generation)
	if err != nil {
		return err
	}
	g.extendSession(s, mb)
	if mb.epoch < g.targetEpoch || mb.state == unrevoked || mb.state == unreleased && !g.hasUnreleased(mb) {
		return g.requestRejoin(s, mb)
	}
	return nil
}

// requestRejoin returns REBALANCE_IN_PROGRESS, and starts the timeout within which the classic member must rejoin.
func (g *Group) requestRejoin(s *machine.Step, mb *member) error {
	if mb.join.TimerAt.IsZero() {
		g.extend(s, &mb.join, joinTimer, mb, mb.rebalanceTime())
	}
	return kafkaproto.ErrRebalanceInProgress
}

// hasUnreleased reports whether other members still own partitions of the member's target assignment.
func (g *membership) hasUnreleased(mb *member) bool {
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

// validateClassic returns the classic member that a request identifies, or the error for the client.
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

// Leave handles a LeaveGroup, which may remove members of either protocol. Kafka:
// GroupMetadataManager.classicGroupLeaveToConsumerGroup.
func (g *Group) Leave(s *machine.Step, in *classic.LeaveGroup) []classic.LeaveResult {
	out := make([]classic.LeaveResult, len(in.Members))
	var left []*member
	for i, leaving := range in.Members {
		out[i] = classic.LeaveResult{MemberID: leaving.MemberID, InstanceID: leaving.InstanceID}
		mb := g.members[leaving.MemberID]
		if leaving.InstanceID != nil {
			mb = g.static[*leaving.InstanceID]
		}
		switch {
		case mb == nil:
			out[i].Err = kafkaproto.ErrUnknownMemberID
		case leaving.MemberID != "" && leaving.MemberID != mb.id:
			out[i].Err = kafkaproto.ErrFencedInstanceID
		case !slices.Contains(left, mb):
			g.noteDeparture(s, mb, diagnosis.Left, leaving.Reason)
			left = append(left, mb)
		}
	}
	g.remove(s, left...)
	return out
}

// readSubscription decodes a classic consumer's protocol metadata. It returns nil if the metadata is malformed.
func readSubscription(metadata []byte) *kmsg.ConsumerMemberMetadata {
	decoded := kmsg.NewConsumerMemberMetadata()
	if decoded.ReadFrom(metadata) != nil {
		return nil
	}
	return &decoded
}

// ownedOf returns the partitions that a classic member reports as owned. Eager consumers report none, because they
// revoke all partitions before they join.
func (g *Group) ownedOf(metadata *kmsg.ConsumerMemberMetadata) (ps assign.Partitions) {
	for _, t := range metadata.OwnedPartitions {
		if topic, ok := g.cluster.Topics.Topic(t.Topic); ok {
			ps = append(ps, assign.TopicPartitions{Topic: topic.ID, Partitions: t.Partitions})
		}
	}
	return ps
}

// encodeAssignment encodes partitions in the classic consumer format, using the version of the member's subscription.
func (g *Group) encodeAssignment(mb *member, ps assign.Partitions) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	if metadata := readSubscription(mb.classic.protocols[0].metadata); metadata != nil {
		a.Version = metadata.Version
	}
	for _, t := range ps {
		if topic, ok := g.cluster.Topics.TopicByID(t.Topic); ok {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic.Name, Partitions: t.Partitions})
		}
	}
	return a.AppendTo(nil)
}
