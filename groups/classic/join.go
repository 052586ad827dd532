package classic

import (
	"strings"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Join begins or continues a membership. Kafka: GroupMetadataManager.classicGroupJoin.
func (g *Group) Join(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	if !g.checkRequest(s, t, in) {
		return
	}
	switch {
	case !g.hasRoomFor(in.MemberID):
		refuseJoin(s, t, "", kafkaproto.ErrGroupMaxSizeReached)
		g.removeExcess(s, in.MemberID)
	case !g.supports(in.ProtocolType, in.Protocols):
		refuseJoin(s, t, in.MemberID, kafkaproto.ErrInconsistentGroupProtocol)
	case in.MemberID == "":
		g.joinNew(s, t, in)
	case g.pending[in.MemberID] != nil:
		if in.InstanceID != nil {
			refuseJoin(s, t, "", errPendingStatic) // ids of static members are never pending
			return
		}
		g.addMember(s, t, in, in.MemberID)
	default:
		g.rejoin(s, t, in)
	}
}

// MayBegin tells whether the request can make a group. Else it is answered.
func (g *Group) MayBegin(s *machine.Step, t machine.Ticket, in *JoinGroup) bool {
	switch {
	case !g.checkRequest(s, t, in):
		return false
	case in.MemberID != "":
		refuseJoin(s, t, in.MemberID, kafkaproto.ErrUnknownMemberID)
		return false
	case !g.supports(in.ProtocolType, in.Protocols):
		refuseJoin(s, t, "", kafkaproto.ErrInconsistentGroupProtocol)
		return false
	}
	return true
}

// JoinFirst is Join for a group that New has just made, or that was deleted, if MayBegin allows it.
func (g *Group) JoinFirst(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	g.stateAt = stamp(s.Now)
	before := len(s.Result.Records)
	g.joinNew(s, t, in)
	if len(s.Result.Records) == before {
		s.Record(g.newRecord())
	}
}

// checkRequest refuses a request that no group accepts.
func (g *Group) checkRequest(s *machine.Step, t machine.Ticket, in *JoinGroup) bool {
	if err := g.o.Check(in); err != nil {
		refuseJoin(s, t, in.MemberID, err)
		return false
	}
	in.RebalanceTimeout = max(in.RebalanceTimeout, 0)
	return true
}

// fitsRecord refuses what a group's record can't hold. Kafka finds that out when it writes the record.
func fitsRecord(in *JoinGroup) error {
	if len(in.Group) > longestString {
		return kafkaproto.ErrInvalidGroupID
	}
	if len(in.Protocols) > maxProtocols {
		return kafkaproto.ErrInconsistentGroupProtocol
	}
	longest := max(len(in.NewMemberID), len(in.ClientID), len(in.ClientHost), len(in.ProtocolType))
	if in.InstanceID != nil {
		longest = max(longest, len(*in.InstanceID))
	}
	for i := range in.Protocols {
		longest = max(longest, len(in.Protocols[i].Name))
	}
	if longest > longestString {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

// hasRoomFor tells whether the member may join. In the join phase only members that have joined count: if the limit was lowered, the group
// may have more, and the last to join find no room. A static member that comes without its id counts as a new one, as in Kafka.
func (g *Group) hasRoomFor(memberID string) bool {
	most := g.o.MaxSize
	if most <= 0 {
		return true
	}
	mb := g.members[memberID]
	switch g.state {
	case empty:
		return true
	case preparingRebalance:
		return mb != nil && mb.join.waiting || g.waitingJoins < most
	}
	return mb != nil || len(g.members) < most
}

// removeExcess removes a member that finds no room in its own group.
func (g *Group) removeExcess(s *machine.Step, memberID string) {
	if mb := g.members[memberID]; mb != nil {
		g.removeMember(s, mb)
	}
	g.dropPending(s, memberID)
	g.maybeCompleteJoin(s)
}

// joinNew handles a request without a member id.
func (g *Group) joinNew(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	switch {
	case in.InstanceID != nil && g.static[*in.InstanceID] != nil:
		g.replaceStatic(s, t, in)
	case in.InstanceID != nil || !in.RequireKnownID:
		g.addMember(s, t, in, in.NewMemberID)
	case len(g.pending) >= maxPendingMembers:
		refuseJoin(s, t, "", kafkaproto.ErrGroupMaxSizeReached)
	default:
		g.addPending(s, in)
		refuseJoin(s, t, in.NewMemberID, kafkaproto.ErrMemberIDRequired)
	}
}

// addPending notes an id that was given out. The rebalance waits for the client to come back with it until its session ends (KIP-394).
func (g *Group) addPending(s *machine.Step, in *JoinGroup) {
	a := &machine.Session{Key: sessionKey(g.id, in.NewMemberID)}
	if g.pending == nil {
		g.pending = map[string]*machine.Session{}
	}
	g.pending[strings.Clone(in.NewMemberID)] = a
	a.Extend(s, in.SessionTimeout)
}

// dropPending forgets an id that was given out.
func (g *Group) dropPending(s *machine.Step, id string) {
	if a := g.pending[id]; a != nil {
		a.Stop(s)
		delete(g.pending, id)
	}
}

// addMember adds a new member, which begins a rebalance.
func (g *Group) addMember(s *machine.Step, t machine.Ticket, in *JoinGroup, id string) {
	g.dropPending(s, id)
	mb := newMember(in, id)
	mb.isNew = true
	if g.state == preparingRebalance && g.previous == empty {
		g.initial.joined = true
	}
	g.add(mb)
	g.parkJoin(s, mb, t)
	g.extendSession(s, mb, newMemberJoinTimeout)
	g.rebalanceOrCompleteJoin(s, cause{member: id, text: "new member joined", client: in.Reason})
}

// rejoin handles a request of a present member.
func (g *Group) rejoin(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	mb, err := g.validate(in.MemberID, in.InstanceID)
	if err != nil {
		refuseJoin(s, t, in.MemberID, err)
		return
	}
	switch g.state {
	case completingRebalance:
		if mb.hasSent(in.Protocols) { // the answer to its last request was lost
			s.Answer(t, g.joinAnswer(mb), nil)
			return
		}
	case stable:
		// The leader may have reasons that its metadata doesn't show, such as a topic's new partitions.
		if !g.isLeader(mb.id) && mb.hasSent(in.Protocols) {
			s.Answer(t, g.joinAnswer(mb), nil)
			return
		}
	case empty:
		refuseJoin(s, t, in.MemberID, kafkaproto.ErrUnknownMemberID)
		return
	}
	why := cause{member: mb.id, text: "member rejoined with a different subscription", client: in.Reason}
	if mb.hasSent(in.Protocols) {
		why.text = "leader rejoined"
	}
	g.updateMember(s, t, mb, in)
	g.rebalanceOrCompleteJoin(s, why)
}

// updateMember takes over what the member sends now, and keeps the request waiting.
func (g *Group) updateMember(s *machine.Step, t machine.Ticket, mb *member, in *JoinGroup) {
	g.count(mb, -1)
	mb.protocols = cloneProtocols(in.Protocols)
	g.count(mb, 1)
	mb.rebalanceTimeout, mb.sessionTimeout = in.RebalanceTimeout, in.SessionTimeout
	g.parkJoin(s, mb, t)
}

// parkJoin keeps the request until the join phase ends. If the member has one waiting already, the client has given that up.
func (g *Group) parkJoin(s *machine.Step, mb *member, t machine.Ticket) {
	if mb.join.waiting {
		refuseJoin(s, mb.join.ticket, mb.id, kafkaproto.ErrRebalanceInProgress)
	} else {
		g.waitingJoins++
	}
	mb.join = parked{ticket: t, waiting: true}
}

// answerJoin answers the member's waiting JoinGroup, if there is one.
func (g *Group) answerJoin(s *machine.Step, mb *member, a JoinGroupAnswer) {
	if mb.join.waiting {
		s.Answer(mb.join.ticket, a, nil)
		mb.join = parked{}
		g.waitingJoins--
	}
}

func refuseJoin(s *machine.Step, t machine.Ticket, memberID string, err error) {
	s.Answer(t, joinError(memberID, err), nil)
}

func joinError(memberID string, err error) JoinGroupAnswer {
	return JoinGroupAnswer{Err: err, Generation: -1, MemberID: memberID}
}

// joinAnswer is the answer for a member of the present generation.
func (g *membership) joinAnswer(mb *member) JoinGroupAnswer {
	a := JoinGroupAnswer{
		Generation: g.generation, ProtocolType: g.protocolTypeOrNil(), Protocol: g.protocol, Leader: g.leader, MemberID: mb.id,
	}
	if g.isLeader(mb.id) {
		a.Members = g.membersForLeader()
	}
	return a
}

func (g *membership) membersForLeader() []JoinedMember {
	out := make([]JoinedMember, len(g.order))
	for i, mb := range g.order {
		out[i] = JoinedMember{MemberID: mb.id, InstanceID: mb.instance, Metadata: mb.metadata(g.protocol)}
	}
	return out
}
