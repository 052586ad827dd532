package classic

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// replaceStatic handles the return of a static member that has lost its member id. It gets a new id and the place of the member with its
// instance id; requests with the old id are fenced from now on. A stable group whose protocol does not change stays stable (KIP-345).
func (g *Group) replaceStatic(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	oldLeader := g.leader
	old := g.static[*in.InstanceID]
	if g.state == stable && !g.fitsInstead(s, old, in) {
		refuseJoin(s, t, "", kafkaproto.ErrUnknownServerError)
		return
	}
	mb := old.successor(in.NewMemberID)
	g.answerJoin(s, old, joinError(old.id, kafkaproto.ErrFencedInstanceID))
	old.answerSync(s, SyncGroupAnswer{Err: kafkaproto.ErrFencedInstanceID})
	old.session.Stop(s)
	g.replace(old, mb)
	g.updateMember(s, t, mb, in)
	g.newSession(s, mb)
	why := cause{member: mb.id, text: "static member rejoined with a new member id", client: in.Reason}
	switch {
	case g.state == completingRebalance:
		g.prepareRebalance(s, why) // the leader may be making an assignment for the old id
	case g.state == stable && g.protocol != nil && g.chooseProtocol() == *g.protocol:
		g.keepGeneration(s, mb, oldLeader, in.CanSkipAssignment)
	default:
		g.rebalanceOrCompleteJoin(s, why)
	}
}

// fitsInstead tells whether the group's record fits into the log with the request's subscription in place of the old one. Kafka finds that
// out when it writes the record, and undoes the change.
func (g *Group) fitsInstead(s *machine.Step, old *member, in *JoinGroup) bool {
	r := g.Record()
	size := len(r.Key) + len(r.Value) + len(in.NewMemberID) - len(old.id) - len(old.metadata(g.protocol))
	for _, p := range in.Protocols {
		if g.protocol != nil && p.Name == *g.protocol {
			size += len(p.Metadata)
			break
		}
	}
	return size <= s.BatchBytes
}

// keepGeneration writes the member's new id and answers it without a rebalance. A leader gets the members, and is told to skip the
// assignment (KIP-814). Clients that can't be told that get the old id as the leader's, so that they do not make an assignment.
func (g *Group) keepGeneration(s *machine.Step, mb *member, oldLeader string, canSkip bool) {
	g.readSubscriptions()
	s.Record(g.Record())
	a := g.joinAnswer(mb)
	a.SkipAssignment = canSkip && g.isLeader(mb.id)
	if !canSkip {
		a.Leader, a.Members = oldLeader, nil
	}
	g.answerJoin(s, mb, a)
}
