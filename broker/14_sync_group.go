package broker

// SyncGroup (key 14): the leader of a classic group sends the assignments, and each member receives its own
//
// Versions: 0-5. Group instance ids (KIP-345) from 3, the protocol type and name (KIP-559) from 5.
//
// Behaviour:
//   - The response is sent when the leader has sent the assignments. The connection's next request is handled after it.
//   - From version 5 on, a null protocol type or name is INCONSISTENT_GROUP_PROTOCOL.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

func handleSyncGroup(s *Server, r *request) {
	req := r.req.(*kmsg.SyncGroupRequest)
	denied := s.memory.groups.admit(r, req.Group, false)
	switch {
	case req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil):
		r.reply(syncErrorResponse(kafkaproto.ErrInconsistentGroupProtocol))
		return
	case denied != nil:
		r.reply(syncErrorResponse(denied))
		return
	case req.Group == "":
		r.reply(syncErrorResponse(kafkaproto.ErrInvalidGroupID))
		return
	}
	input := syncInput(req)
	p, waits := newWaitingRequest(r, func() kmsg.Response { return syncErrorResponse(kafkaproto.ErrNotCoordinator) })
	if !waits {
		return
	}
	r.releaseFrame()
	s.submitToGroup(req.Group, input, func(value any, err error) {
		result, err := typedReply[classic.SyncGroupResponse](value, err)
		if err != nil {
			p.reply(syncErrorResponse(err))
			return
		}
		resp := syncErrorResponse(result.Err)
		resp.ProtocolType, resp.Protocol, resp.MemberAssignment = result.ProtocolType, result.Protocol, result.Assignment
		p.reply(resp)
	})
}

// syncInput builds the coordinator's input. It copies the assignments, which the group keeps after the request's frame
// has been released.
func syncInput(req *kmsg.SyncGroupRequest) classic.SyncGroup {
	input := classic.SyncGroup{
		Group: req.Group, MemberID: req.MemberID, InstanceID: req.InstanceID, Generation: req.Generation,
		Assignments: make([]classic.Assignment, len(req.GroupAssignment)),
	}
	if req.Version >= 5 {
		input.ProtocolType, input.Protocol = req.ProtocolType, req.Protocol
	}
	for i := range req.GroupAssignment {
		a := &req.GroupAssignment[i]
		input.Assignments[i] = classic.Assignment{MemberID: a.MemberID, Data: bytes.Clone(a.MemberAssignment)}
	}
	return input
}

// syncErrorResponse returns a response with only an error code. err may be nil.
func syncErrorResponse(err error) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode = kafkaproto.Code(err)
	return resp
}
