package broker

// LeaveGroup (key 13): removes members from a classic group
//
// Versions: 0-5. Several members, by member id or group instance id (KIP-345), from 3; reasons (KIP-800) from 5.
//
// Behaviour:
//   - In versions 0-2, the single member's error is the top-level error. From 3 on, each member has its own error, and
//     the top level is for errors of the whole request.
//   - If the group does not exist, every member gets UNKNOWN_MEMBER_ID.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

func handleLeaveGroup(s *Server, r *request) {
	req := r.req.(*kmsg.LeaveGroupRequest)
	if err := r.authorize(readGroup, req.Group); err != nil {
		r.reply(leaveResponse(req.Version, nil, err))
		return
	}
	if req.Group == "" {
		r.reply(leaveResponse(req.Version, nil, kafkaproto.ErrInvalidGroupID))
		return
	}
	r.audit.administrative = removesOthers(req)
	input := leaveInput(req)
	s.submitToGroup(req.Group, input, func(value any, err error) {
		results, err := typedReply[[]classic.LeaveResult](value, err)
		if errors.Is(err, kafkaproto.ErrUnknownMemberID) {
			results, err = allUnknown(input.Members), nil
		}
		r.reply(leaveResponse(req.Version, results, err))
	})
}

func leaveInput(req *kmsg.LeaveGroupRequest) classic.LeaveGroup {
	input := classic.LeaveGroup{Group: req.Group}
	if req.Version < 3 {
		input.Members = []classic.LeavingMember{{MemberID: req.MemberID}}
		return input
	}
	input.Members = make([]classic.LeavingMember, len(req.Members))
	for i := range req.Members {
		m := &req.Members[i]
		input.Members[i] = classic.LeavingMember{MemberID: m.MemberID, InstanceID: m.InstanceID, Reason: textOf(m.Reason)}
	}
	return input
}

func allUnknown(members []classic.LeavingMember) []classic.LeaveResult {
	results := make([]classic.LeaveResult, len(members))
	for i, m := range members {
		results[i] = classic.LeaveResult{MemberID: m.MemberID, InstanceID: m.InstanceID, Err: kafkaproto.ErrUnknownMemberID}
	}
	return results
}

func leaveResponse(version int16, results []classic.LeaveResult, err error) *kmsg.LeaveGroupResponse {
	resp := kmsg.NewPtrLeaveGroupResponse()
	if version < 3 && err == nil && len(results) > 0 {
		err = results[0].Err
	}
	resp.ErrorCode = kafkaproto.Code(err)
	if version < 3 {
		return resp
	}
	resp.Members = make([]kmsg.LeaveGroupResponseMember, len(results))
	for i := range results {
		a := &results[i]
		resp.Members[i] = kmsg.LeaveGroupResponseMember{
			MemberID: a.MemberID, InstanceID: a.InstanceID, ErrorCode: kafkaproto.Code(a.Err),
		}
	}
	return resp
}
