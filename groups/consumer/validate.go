package consumer

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Check rejects a request that is invalid for any group. assignors are the configured assignor names. Kafka:
// GroupCoordinatorService.throwIfConsumerGroupHeartbeatRequestIsInvalid.
func (in *Heartbeat) Check(assignors []string) error {
	invalid := kafkaproto.ErrInvalidRequest.With
	switch {
	case epochs.IsBlank(&in.MemberID):
		return invalid("MemberId can't be empty.")
	case epochs.IsBlank(&in.Group):
		return invalid("GroupId can't be empty.")
	case epochs.IsBlank(in.InstanceID):
		return invalid("InstanceId can't be empty.")
	case epochs.IsBlank(in.Rack):
		return invalid("RackId can't be empty.")
	case in.Epoch == 0 && in.RebalanceTimeout < 0:
		return invalid("RebalanceTimeoutMs must be provided in first request.")
	case in.Epoch == 0 && (!in.TellsOwned || len(in.Owned) > 0):
		return invalid("TopicPartitions must be empty when (re-)joining.")
	case in.Epoch == 0 && in.Topics == nil && in.Pattern == nil:
		return invalid("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
	case in.Epoch == epochs.Away && in.InstanceID == nil:
		return invalid("InstanceId can't be null.")
	case in.Epoch < epochs.Away:
		return invalid("MemberEpoch is invalid.")
	case in.Assignor != nil && !slices.Contains(assignors, *in.Assignor):
		return kafkaproto.ErrUnsupportedAssignor.With("ServerAssignor %s is not supported. Supported assignors: %s.", *in.Assignor, strings.Join(assignors, ", "))
	}
	return in.checkLengths()
}

// checkLengths rejects strings that a record cannot store. Kafka only detects them when it writes the record.
func (in *Heartbeat) checkLengths() error {
	longest := max(len(in.Group), len(in.MemberID), len(in.ClientID), len(in.ClientHost))
	for _, s := range [...]*string{in.InstanceID, in.Rack, in.Pattern, in.Assignor} {
		if s != nil {
			longest = max(longest, len(*s))
		}
	}
	for _, s := range in.Topics {
		longest = max(longest, len(s))
	}
	if longest > epochs.LongestString {
		return kafkaproto.ErrInvalidRequest.With("a string is longer than %d bytes", epochs.LongestString)
	}
	return nil
}

// MayJoin validates the heartbeat that would create the group, without changing anything.
func (g *Group) MayJoin(in *Heartbeat) error {
	_, err := g.validate(in)
	return err
}

// validate returns the member that sent a heartbeat, or nil for a new member. For a returning static member, it returns
// the member with the old ID, which the caller must replace.
func (g *Group) validate(in *Heartbeat) (*member, error) {
	mb := g.members[in.MemberID]
	if mb == nil && len(g.members) >= g.cluster.MaxSize && (in.InstanceID == nil || g.static[*in.InstanceID] == nil) {
		return nil, kafkaproto.ErrGroupMaxSizeReached.With("The consumer group has reached its maximum capacity of %d members.", g.cluster.MaxSize)
	}
	if in.InstanceID != nil {
		var err error
		if mb, err = g.validateStatic(in); err != nil {
			return nil, err
		}
	}
	if mb == nil && in.Epoch > 0 {
		return nil, g.unknownMemberError(in.MemberID)
	}
	if mb != nil && in.Epoch > 0 {
		if err := mb.checkEpoch(in); err != nil {
			return nil, err
		}
	}
	if in.Pattern != nil && *in.Pattern != "" && g.patterns[*in.Pattern] == nil {
		if _, err := compile(*in.Pattern); err != nil {
			return nil, err
		}
	}
	return mb, nil
}

func (g *membership) unknownMemberError(memberID string) error {
	return epochs.UnknownMember(g.id, memberID)
}

// validateStatic returns the member with the request's instance ID. A new member may only replace it if it has left
// temporarily, or uses the classic protocol.
func (g *Group) validateStatic(in *Heartbeat) (*member, error) {
	mb := g.static[*in.InstanceID]
	claim := epochs.Static{Instance: *in.InstanceID, MemberID: in.MemberID, Epoch: in.Epoch}
	if mb != nil {
		claim.Owner, claim.Replaceable = mb.id, mb.classic != nil || mb.epoch == epochs.Away
	}
	if err := claim.Check(); err != nil {
		return nil, err
	}
	if mb == nil {
		return g.members[in.MemberID], nil
	}
	return mb, nil
}

// checkEpoch fences a member whose epoch is invalid (see epochs.Check), or that may own partitions in an unknown state.
func (mb *member) checkEpoch(in *Heartbeat) error {
	if err := epochs.Check("consumer", in.Epoch, mb.epoch, mb.previous, func() bool { return in.TellsOwned && mb.assigned.contains(in.Owned) }); err != nil {
		return err
	}
	if mb.state > unreleased && (!in.TellsOwned || len(in.Owned) > 0) {
		return kafkaproto.ErrFencedMemberEpoch.With("The consumer group member is in a unknown state. The member must abandon all its partitions and rejoin.")
	}
	return nil
}

// replaceStatic transfers a static member's subscription and assignments to its new member ID. Kafka:
// GroupMetadataManager.replaceMember.
func (g *Group) replaceStatic(s *machine.Step, old *member, id string) *member {
	subscription, target, assignment := old.subscription, old.target, old.current
	assignment.epoch, assignment.previous = 0, 0
	g.writeRemoval(s, old)
	mb := g.writeSubscription(s, id, &subscription)
	g.writeTarget(s, mb, target)
	g.writeCurrent(s, mb, &assignment)
	return mb
}

// contains reports whether the assignment includes all partitions of ps.
func (h assignment) contains(ps assign.Partitions) bool {
	for _, t := range ps {
		for _, p := range t.Partitions {
			if _, ok := h.epochOf(t.Topic, p); !ok {
				return false
			}
		}
	}
	return true
}
