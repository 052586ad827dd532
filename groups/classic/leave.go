package classic

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Leave removes members, with one rebalance for all. An admin may name static members by their instance id alone. Kafka:
// GroupMetadataManager.classicGroupLeave.
func (g *Group) Leave(s *machine.Step, in *LeaveGroup) []LeaveAnswer {
	out := make([]LeaveAnswer, len(in.Members))
	var left []cause
	for i, who := range in.Members {
		err := error(kafkaproto.ErrUnknownMemberID)
		if g != nil {
			err = g.leave(s, who)
		}
		if err == nil {
			left = append(left, cause{member: who.name(), text: "member left", client: who.Reason})
		}
		out[i] = LeaveAnswer{MemberID: who.MemberID, InstanceID: who.InstanceID, Err: err}
	}
	if len(left) > 0 {
		g.rebalanceWithout(s, left[0])
	}
	return out
}

// name is the member's id, or the instance id of one that is named by that alone.
func (l *LeavingMember) name() string {
	if l.MemberID == "" && l.InstanceID != nil {
		return *l.InstanceID
	}
	return l.MemberID
}

func (g *Group) leave(s *machine.Step, who LeavingMember) error {
	if g.pending[who.MemberID] != nil {
		g.dropPending(s, who.MemberID)
		return nil
	}
	if who.MemberID == "" {
		if who.InstanceID == nil || g.static[*who.InstanceID] == nil {
			return kafkaproto.ErrUnknownMemberID
		}
		g.removeMember(s, g.static[*who.InstanceID])
		return nil
	}
	mb, err := g.validate(who.MemberID, who.InstanceID)
	if err != nil {
		return err
	}
	g.removeMember(s, mb)
	return nil
}
