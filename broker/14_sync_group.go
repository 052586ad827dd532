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
		r.reply(syncRefused(kafkaproto.ErrInconsistentGroupProtocol))
		return
	case denied != nil:
		r.reply(syncRefused(denied))
		return
	case req.Group == "":
		r.reply(syncRefused(kafkaproto.ErrInvalidGroupID))
		return
	}
	input := syncInput(req)
	p, waits := park(r, func() kmsg.Response { return syncRefused(kafkaproto.ErrNotCoordinator) })
	if !waits {
		return
	}
	r.releaseFrame()
	s.askGroup(req.Group, input, func(value any, err error) {
		answer, err := answerOf[classic.SyncGroupAnswer](value, err)
		if err != nil {
			p.reply(syncRefused(err))
			return
		}
		resp := syncRefused(answer.Err)
		resp.ProtocolType, resp.Protocol, resp.MemberAssignment = answer.ProtocolType, answer.Protocol, answer.Assignment
		p.reply(resp)
	})
}

// syncInput makes the coordinator's input. It copies the assignments, because the group keeps them longer than the request's frame lives.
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

// syncRefused is an answer without a protocol and an assignment.
func syncRefused(err error) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode = kafkaproto.Code(err)
	return resp
}
