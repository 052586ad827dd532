package broker

// Heartbeat (key 12): keeps the session of a classic group member alive
//
// Versions: 0-4. Group instance ids (KIP-345) from 3.
//
// Behaviour:
//   - REBALANCE_IN_PROGRESS means that the member must rejoin.
//   - While the coordinator is loading the group, every heartbeat succeeds, as in Kafka. A coordinator failover
//     therefore removes no members.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

func handleHeartbeat(s *Server, r *request) {
	req := r.req.(*kmsg.HeartbeatRequest)
	if err := r.authorize(readGroup, req.Group); err != nil {
		replyHeartbeat(r, err)
		return
	}
	if req.Group == "" {
		replyHeartbeat(r, kafkaproto.ErrInvalidGroupID)
		return
	}
	input := classic.Heartbeat{
		Group: req.Group, MemberID: req.MemberID, InstanceID: req.InstanceID, Generation: req.Generation,
	}
	s.submitToGroup(req.Group, input, func(_ any, err error) {
		if errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) {
			err = nil
		}
		replyHeartbeat(r, err)
	})
}

func replyHeartbeat(r *request, err error) {
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.ErrorCode = kafkaproto.Code(err)
	r.reply(resp)
}
