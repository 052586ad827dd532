package classic

import (
	"strings"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Join handles a JoinGroup for an existing group. Kafka: GroupMetadataManager.classicGroupJoin.
func (g *Group) Join(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	if !g.checkRequest(s, t, in) {
		return
	}
	switch {
	case !g.hasCapacityFor(in.MemberID):
		rejectJoin(s, t, "", kafkaproto.ErrGroupMaxSizeReached)
		g.removeExcess(s, in.MemberID)
	case !g.supports(in.ProtocolType, in.Protocols):
		rejectJoin(s, t, in.MemberID, kafkaproto.ErrInconsistentGroupProtocol)
	case in.MemberID == "":
		g.joinNew(s, t, in)
	case g.pending[in.MemberID] != nil:
		if in.InstanceID != nil {
			rejectJoin(s, t, "", errPendingStatic) // static members are never pending
			return
		}
		g.addMember(s, t, in, in.MemberID)
	default:
		g.rejoin(s, t, in)
	}
}

// MayBegin reports whether the request may create a group. If not, it responds with the error.
func (g *Group) MayBegin(s *machine.Step, t machine.Ticket, in *JoinGroup) bool {
	switch {
	case !g.checkRequest(s, t, in):
		return false
	case in.MemberID != "":
		rejectJoin(s, t, in.MemberID, kafkaproto.ErrUnknownMemberID)
		return false
	case !g.supports(in.ProtocolType, in.Protocols):
		rejectJoin(s, t, "", kafkaproto.ErrInconsistentGroupProtocol)
		return false
	}
	return true
}

// JoinFirst is Join for the first member of a group that New has just returned. MayBegin must have accepted the
// request. JoinFirst makes sure that the step writes a record for the group.
func (g *Group) JoinFirst(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	g.stateTimestamp = toTimestamp(s.Now)
	before := len(s.Result.Records)
	g.joinNew(s, t, in)
	if len(s.Result.Records) == before {
		s.Record(g.newRecord())
	}
}

// checkRequest reports whether the request passes Options.Check. If not, it responds with the error.
func (g *Group) checkRequest(s *machine.Step, t machine.Ticket, in *JoinGroup) bool {
	if err := g.o.Check(in); err != nil {
		rejectJoin(s, t, in.MemberID, err)
		return false
	}
	in.RebalanceTimeout = max(in.RebalanceTimeout, 0)
	return true
}

// fitsRecord rejects values that the group metadata record cannot store. Kafka only detects them when it writes the
// record.
func fitsRecord(in *JoinGroup) error {
	if len(in.Group) > maxStringBytes {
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
	if longest > maxStringBytes {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

// hasCapacityFor reports whether group.max.size allows the member to join. Kafka:
// GroupMetadataManager.acceptJoiningMember.
//
// During the join phase, only members that have already joined count. After the limit has been lowered, the group
// therefore shrinks by rejecting the last members to rejoin. As in Kafka, a static member that joins without its member
// ID counts as a new member.
func (g *Group) hasCapacityFor(memberID string) bool {
	maxSize := g.o.MaxSize
	if maxSize <= 0 {
		return true
	}
	mb := g.members[memberID]
	switch g.state {
	case empty:
		return true
	case preparingRebalance:
		return mb != nil && mb.join.waiting || g.waitingJoins < maxSize
	}
	return mb != nil || len(g.members) < maxSize
}

// removeExcess removes a current or pending member that was rejected by group.max.size, so that the join phase does not
// wait for it.
func (g *Group) removeExcess(s *machine.Step, memberID string) {
	if mb := g.members[memberID]; mb != nil {
		g.removeMember(s, mb)
	}
	g.dropPending(s, memberID)
	g.maybeCompleteJoin(s)
}

// joinNew handles a JoinGroup without a member ID.
func (g *Group) joinNew(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	switch {
	case in.InstanceID != nil && g.static[*in.InstanceID] != nil:
		g.replaceStatic(s, t, in)
	case in.InstanceID != nil || !in.RequireKnownID:
		g.addMember(s, t, in, in.NewMemberID)
	case len(g.pending) >= maxPendingMembers:
		rejectJoin(s, t, "", kafkaproto.ErrGroupMaxSizeReached)
	default:
		g.addPending(s, in)
		rejectJoin(s, t, in.NewMemberID, kafkaproto.ErrMemberIDRequired)
	}
}

// addPending registers a member ID that is issued with MEMBER_ID_REQUIRED (KIP-394). The join phase waits for the
// client to rejoin with this ID until its session timeout expires.
func (g *Group) addPending(s *machine.Step, in *JoinGroup) {
	session := &machine.Session{Key: sessionKey(g.id, in.NewMemberID)}
	if g.pending == nil {
		g.pending = map[string]*machine.Session{}
	}
	g.pending[strings.Clone(in.NewMemberID)] = session
	session.Extend(s, in.SessionTimeout)
}

// dropPending removes a pending member, if it exists.
func (g *Group) dropPending(s *machine.Step, id string) {
	if session := g.pending[id]; session != nil {
		session.Stop(s)
		delete(g.pending, id)
	}
}

// addMember adds a new member, and starts a rebalance unless one is in its join phase.
func (g *Group) addMember(s *machine.Step, t machine.Ticket, in *JoinGroup, id string) {
	g.dropPending(s, id)
	mb := newMember(in, id)
	mb.isNew = true
	if g.state == preparingRebalance && g.previous == empty {
		g.initial.joined = true
	}
	g.add(mb)
	g.delayJoin(s, mb, t)
	g.extendSession(s, mb, newMemberJoinTimeout)
	g.rebalanceOrCompleteJoin(s, rebalanceReason{member: id, text: "new member joined", client: in.Reason})
}

// rejoin handles a JoinGroup from a current member. Outside the join phase, a request with unchanged protocols gets the
// current generation without a rebalance, unless it is from the leader of a stable group.
func (g *Group) rejoin(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	mb, err := g.validate(in.MemberID, in.InstanceID)
	if err != nil {
		rejectJoin(s, t, in.MemberID, err)
		return
	}
	switch g.state {
	case completingRebalance:
		if mb.hasSameProtocols(in.Protocols) { // the member missed the previous response
			s.Reply(t, g.joinResponse(mb), nil)
			return
		}
	case stable:
		// The leader's JoinGroup always triggers a rebalance, because the leader reacts to changes that its metadata
		// does not show, such as new partitions of a topic.
		if !g.isLeader(mb.id) && mb.hasSameProtocols(in.Protocols) {
			s.Reply(t, g.joinResponse(mb), nil)
			return
		}
	case empty:
		rejectJoin(s, t, in.MemberID, kafkaproto.ErrUnknownMemberID)
		return
	}
	reason := rebalanceReason{member: mb.id, text: "member rejoined with a different subscription", client: in.Reason}
	if mb.hasSameProtocols(in.Protocols) {
		reason.text = "leader rejoined"
	}
	g.updateMember(s, t, mb, in)
	g.rebalanceOrCompleteJoin(s, reason)
}

// updateMember updates the member's protocols and timeouts from the request, and delays the response.
func (g *Group) updateMember(s *machine.Step, t machine.Ticket, mb *member, in *JoinGroup) {
	g.countProtocols(mb, -1)
	mb.protocols = cloneProtocols(in.Protocols)
	g.countProtocols(mb, 1)
	mb.rebalanceTimeout, mb.sessionTimeout = in.RebalanceTimeout, in.SessionTimeout
	g.delayJoin(s, mb, t)
}

// delayJoin defers the response until the join phase ends. If the member already has a JoinGroup waiting, the client
// has abandoned that request, and it fails with REBALANCE_IN_PROGRESS.
func (g *Group) delayJoin(s *machine.Step, mb *member, t machine.Ticket) {
	if mb.join.waiting {
		rejectJoin(s, mb.join.requestID, mb.id, kafkaproto.ErrRebalanceInProgress)
	} else {
		g.waitingJoins++
	}
	mb.join = delayedRequest{requestID: t, waiting: true}
}

// respondToJoin completes the member's waiting JoinGroup, if there is one.
func (g *Group) respondToJoin(s *machine.Step, mb *member, resp JoinGroupResponse) {
	if mb.join.waiting {
		s.Reply(mb.join.requestID, resp, nil)
		mb.join = delayedRequest{}
		g.waitingJoins--
	}
}

func rejectJoin(s *machine.Step, t machine.Ticket, memberID string, err error) {
	s.Reply(t, joinError(memberID, err), nil)
}

func joinError(memberID string, err error) JoinGroupResponse {
	return JoinGroupResponse{Err: err, Generation: -1, MemberID: memberID}
}

// joinResponse returns the JoinGroup response for a member of the current generation.
func (g *membership) joinResponse(mb *member) JoinGroupResponse {
	resp := JoinGroupResponse{
		Generation: g.generation, ProtocolType: g.protocolTypeOrNil(), Protocol: g.protocol, Leader: g.leader, MemberID: mb.id,
	}
	if g.isLeader(mb.id) {
		resp.Members = g.membersForLeader()
	}
	return resp
}

func (g *membership) membersForLeader() []JoinedMember {
	out := make([]JoinedMember, len(g.order))
	for i, mb := range g.order {
		out[i] = JoinedMember{MemberID: mb.id, InstanceID: mb.instance, Metadata: mb.metadata(g.protocol)}
	}
	return out
}
