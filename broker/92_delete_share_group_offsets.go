package broker

// DeleteShareGroupOffsets (key 92): deletes an empty share group's offsets for the given topics (KIP-932)
//
// Versions: 0.
//
// Behaviour: each topic has its own error. A group with members gets NON_EMPTY_GROUP. An unknown group, or one of
// another type, gets GROUP_ID_NOT_FOUND.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDeleteShareGroupOffsets(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.DeleteShareGroupOffsetsRequest)
	if err := s.checkShareAdmin(r, deleteGroup, req.GroupID); err != nil {
		s.reject(r, withText(err))
		return
	}
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	in := share.DeleteOffsets{Group: req.GroupID}
	for _, t := range req.Topics {
		if err := r.authorize(readTopic, t.Topic); err != nil {
			resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: kafkaproto.Code(err), ErrorMessage: coordinatorMessage(withText(err))})
			continue
		}
		in.Topics = append(in.Topics, t.Topic)
	}
	s.submitToGroup(req.GroupID, in, func(value any, err error) {
		deleted, err := typedReply[[]share.DeletedTopic](value, err)
		if errors.Is(err, kafkaproto.ErrGroupIDNotFound) {
			err = kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", req.GroupID)
		}
		if err != nil {
			s.reject(r, withText(err))
			return
		}
		for _, t := range deleted {
			resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Name, TopicID: t.ID, ErrorCode: kafkaproto.Code(t.Err), ErrorMessage: coordinatorMessage(withText(t.Err))})
		}
		r.reply(resp)
	})
}
