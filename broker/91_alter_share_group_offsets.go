package broker

// AlterShareGroupOffsets (key 91): resets the start offsets of an empty share group (KIP-932)
//
// Versions: 0.
//
// Behaviour:
//   - Each partition has its own error. A group with members gets NON_EMPTY_GROUP, and a group of another type
//     GROUP_ID_NOT_FOUND.
//   - A group that does not exist is created.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAlterShareGroupOffsets(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.AlterShareGroupOffsetsRequest)
	err := s.checkShareAdmin(r, readGroup, req.GroupID)
	if err == nil {
		err = s.memory.groups.admit(r, req.GroupID, false)
	}
	if err != nil {
		s.reject(r, withText(err))
		return
	}
	image := s.quorum.Image()
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	in := share.AlterOffsets{Group: req.GroupID}
	for i := range req.Topics {
		t := &req.Topics[i]
		err := r.authorize(readTopic, t.Topic)
		topic, ok := image.Topic(t.Topic)
		if err == nil && !ok {
			err = kafkaproto.ErrUnknownTopicOrPartition
		}
		if err != nil {
			out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
			if ok {
				out.TopicID = topic.ID
			}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: kafkaproto.Code(err), ErrorMessage: coordinatorMessage(withText(err))})
			}
			resp.Topics = append(resp.Topics, out)
			continue
		}
		offsets := share.TopicOffsets{Name: t.Topic}
		for _, p := range t.Partitions {
			offsets.Partitions = append(offsets.Partitions, share.PartitionOffset{Partition: p.Partition, Start: kafkaproto.Offset(p.StartOffset)})
		}
		in.Topics = append(in.Topics, offsets)
	}
	s.submitToGroup(req.GroupID, in, func(value any, err error) {
		altered, err := typedReply[[]share.AlteredTopic](value, err)
		if err != nil {
			s.reject(r, withText(err))
			return
		}
		for _, t := range altered {
			out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Name, TopicID: t.ID}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: kafkaproto.Code(p.Err), ErrorMessage: coordinatorMessage(withText(p.Err))})
			}
			resp.Topics = append(resp.Topics, out)
		}
		r.reply(resp)
	})
}

// checkShareAdmin makes the checks common to requests that change a share group's offsets.
func (s *shareServer) checkShareAdmin(r *request, need permission, group string) error {
	if !s.servesShareGroups() {
		return kafkaproto.ErrUnsupportedVersion
	}
	if err := r.authorize(need, group); err != nil {
		return err
	}
	if group == "" {
		return kafkaproto.ErrInvalidGroupID
	}
	if s.coordinatorTopic(kafkaproto.ShareGroupsTopic) == nil {
		return kafkaproto.ErrCoordinatorNotAvailable
	}
	return nil
}
