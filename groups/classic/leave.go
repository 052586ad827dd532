package classic

import (
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Leave removes members, and triggers a single rebalance for all of them. An admin client may identify static members
// by instance ID alone. Kafka: GroupMetadataManager.classicGroupLeave.
func (g *Group) Leave(s *machine.Step, in *LeaveGroup) []LeaveResult {
	out := make([]LeaveResult, len(in.Members))
	var left []rebalanceReason
	for i, leaving := range in.Members {
		err := error(kafkaproto.ErrUnknownMemberID)
		if g != nil {
			err = g.leave(s, leaving)
		}
		if err == nil {
			left = append(left, rebalanceReason{member: leaving.name(), text: "member left", client: leaving.Reason})
		}
		out[i] = LeaveResult{MemberID: leaving.MemberID, InstanceID: leaving.InstanceID, Err: err}
	}
	if len(left) > 0 {
		g.rebalanceAfterRemoval(s, left[0])
	}
	return out
}

// name returns the member ID, or the instance ID if the request has only that.
func (l *LeavingMember) name() string {
	if l.MemberID == "" && l.InstanceID != nil {
		return *l.InstanceID
	}
	return l.MemberID
}

func (g *Group) leave(s *machine.Step, leaving LeavingMember) error {
	if g.pending[leaving.MemberID] != nil {
		g.dropPending(s, leaving.MemberID)
		return nil
	}
	if leaving.MemberID == "" {
		if leaving.InstanceID == nil || g.static[*leaving.InstanceID] == nil {
			return kafkaproto.ErrUnknownMemberID
		}
		g.removeMember(s, g.static[*leaving.InstanceID])
		return nil
	}
	mb, err := g.validate(leaving.MemberID, leaving.InstanceID)
	if err != nil {
		return err
	}
	g.noteDeparture(s, mb, diagnosis.Left, leaving.Reason)
	g.removeMember(s, mb)
	return nil
}
