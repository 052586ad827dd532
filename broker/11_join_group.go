package broker

// JoinGroup (key 11): joins or rejoins a classic group, and waits for the other members
//
// Versions: 0-9. A rebalance timeout from 1, broker-assigned member ids (KIP-394) from 4, group instance ids (KIP-345)
// from 5, the protocol type (KIP-559) from 7, reasons (KIP-800) from 8, skipping the assignment (KIP-814) from 9.
//
// Behaviour:
//   - The response is sent when all members have joined, which may take minutes. The connection's next request waits
//     until then.
//   - In version 0, the session timeout is also the rebalance timeout.
//   - From version 4 on, a new dynamic member first gets MEMBER_ID_REQUIRED and a member id, with which it joins again.
//   - A missing protocol name is null from version 7 on, and an empty string before.
//   - From version 9 on, a returning static leader may be instructed to skip the assignment.

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

func handleJoinGroup(s *Server, r *request) {
	req := r.req.(*kmsg.JoinGroupRequest)
	if err := s.memory.groups.admit(r, req.Group, req.MemberID == ""); err != nil {
		r.reply(joinErrorResponse("", err))
		return
	}
	if req.Group == "" {
		r.reply(joinErrorResponse(req.MemberID, kafkaproto.ErrInvalidGroupID))
		return
	}
	input := s.joinInput(r, req)
	p, waits := newWaitingRequest(r, func() kmsg.Response { return joinErrorResponse(req.MemberID, kafkaproto.ErrNotCoordinator) })
	if !waits {
		return
	}
	r.releaseFrame()
	s.joinAfterSwitch(req.Group, input, switchTries, func(value any, err error) {
		result, err := typedReply[classic.JoinGroupResponse](value, err)
		if err != nil {
			p.reply(joinErrorResponse("", err))
			return
		}
		p.reply(joinResponse(req.Version, &result))
	})
}

// joinInput builds the coordinator's input. It copies the protocol metadata, which the group keeps after the request's
// frame has been released.
func (s *Server) joinInput(r *request, req *kmsg.JoinGroupRequest) classic.JoinGroup {
	clientID := textOf(r.header.ClientID)
	input := classic.JoinGroup{
		Group: req.Group, MemberID: req.MemberID, InstanceID: req.InstanceID,
		ClientID: clientID, ClientHost: memberHost(r.conn.ip),
		SessionTimeout:    time.Duration(req.SessionTimeoutMillis) * time.Millisecond,
		RebalanceTimeout:  time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		ProtocolType:      req.ProtocolType,
		Protocols:         make([]classic.Protocol, len(req.Protocols)),
		Reason:            textOf(req.Reason),
		RequireKnownID:    req.Version >= 4,
		CanSkipAssignment: req.Version >= 9,
	}
	if req.Version == 0 {
		input.RebalanceTimeout = input.SessionTimeout
	}
	if req.MemberID == "" {
		input.NewMemberID = newMemberID(s.env.Rand, clientID, req.InstanceID)
	}
	for i := range req.Protocols {
		input.Protocols[i] = classic.Protocol{Name: req.Protocols[i].Name, Metadata: bytes.Clone(req.Protocols[i].Metadata)}
	}
	return input
}

func joinErrorResponse(memberID string, err error) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode, resp.Generation, resp.MemberID = kafkaproto.Code(err), -1, memberID
	return resp
}

func joinResponse(version int16, a *classic.JoinGroupResponse) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode, resp.Generation, resp.ProtocolType = kafkaproto.Code(a.Err), a.Generation, a.ProtocolType
	resp.Protocol, resp.LeaderID, resp.MemberID = a.Protocol, a.Leader, a.MemberID
	resp.SkipAssignment = a.SkipAssignment
	if version >= 7 && textOf(resp.Protocol) == "" {
		resp.Protocol = nil
	}
	if len(a.Members) > 0 {
		resp.Members = make([]kmsg.JoinGroupResponseMember, len(a.Members))
	}
	for i := range a.Members {
		from, to := &a.Members[i], &resp.Members[i]
		to.MemberID, to.InstanceID, to.ProtocolMetadata = from.MemberID, from.InstanceID, from.Metadata
	}
	return resp
}
