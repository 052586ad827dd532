package broker

// ShareGroupHeartbeat (key 76): reports a share group member's subscription, and returns its assignment (KIP-932)
//
// Versions: 1. Version 0 was a preview, which Kafka has dropped, too.
//
// Behaviour:
//   - A member joins with epoch 0, and leaves with -1. Members choose their ids themselves.
//   - Topics that the member may not describe are TOPIC_AUTHORIZATION_FAILED.
//   - If the cluster has share.version 0, all requests of share groups are UNSUPPORTED_VERSION.

import (
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

func handleShareGroupHeartbeat(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.ShareGroupHeartbeatRequest)
	err := s.checkShareMember(r, &req.GroupID, &req.MemberID)
	for _, topic := range req.SubscribedTopicNames {
		if err == nil {
			err = r.authorize(describeTopic, topic)
		}
	}
	if err == nil {
		err = s.memory.groups.admitHeartbeat(r, req.GroupID, req.MemberEpoch)
	}
	if err == nil && s.coordinatorTopic(kafkaproto.ShareGroupsTopic) == nil {
		err = kafkaproto.ErrCoordinatorNotAvailable
	}
	if err != nil {
		r.fail(err)
		return
	}
	in := share.Heartbeat{
		Group: req.GroupID, MemberID: req.MemberID, Epoch: req.MemberEpoch, Rack: req.RackID,
		ClientID: textOf(r.header.ClientID), ClientHost: memberHost(r.conn.ip), Topics: req.SubscribedTopicNames,
	}
	s.askGroup(req.GroupID, in, func(value any, err error) {
		answer, err := answerOf[*share.HeartbeatAnswer](value, err)
		resp := kmsg.NewPtrShareGroupHeartbeatResponse()
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			r.reply(resp)
			return
		}
		resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &answer.MemberID, answer.Epoch, int32(answer.Interval.Milliseconds())
		if answer.IsAssigned {
			resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{TopicPartitions: make([]kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition, len(answer.Assigned))}
			for i, t := range answer.Assigned {
				resp.Assignment.TopicPartitions[i] = kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.Topic, Partitions: t.Partitions}
			}
		}
		r.reply(resp)
	})
}

// servesShareGroups tells whether the cluster has share groups.
func (s *sharing) servesShareGroups() bool {
	return s.quorum.Image().Features()[controller.ShareVersion] >= 1
}

// refuse answers a whole request with an error. As in Kafka, the answer names no topics.
func (s *sharing) refuse(r *request, err error) {
	resp := r.req.ResponseKind()
	setError(reflect.ValueOf(resp).Elem(), err)
	r.reply(resp)
}

// shareErrors are Kafka's texts for errors without a message of their own.
var shareErrors = map[*kafkaproto.Error]string{
	kafkaproto.ErrUnknownTopicOrPartition:  "This server does not host this topic-partition.",
	kafkaproto.ErrInvalidGroupID:           "The group id is invalid.",
	kafkaproto.ErrNonEmptyGroup:            "The group is not empty.",
	kafkaproto.ErrTopicAuthorizationFailed: "Topic authorization failed.",
	kafkaproto.ErrGroupAuthorizationFailed: "Group authorization failed.",
}

// withText gives an error a message, which the answers to admin clients have.
func withText(err error) error {
	if known := kafkaproto.ErrorForCode(kafkaproto.Code(err)); err != nil && kafkaproto.Message(err) == nil && shareErrors[known] != "" {
		return known.With("%s", shareErrors[known])
	}
	return err
}

// longestMember is the length of a UUID as text.
const longestMember = 36

// checkShareMember checks what all requests of members have: a group that the client may read, and an id.
func (s *sharing) checkShareMember(r *request, group, member *string) error {
	if !s.servesShareGroups() {
		return kafkaproto.ErrUnsupportedVersion
	}
	if group == nil {
		return kafkaproto.ErrInvalidRequest
	}
	if err := r.authorize(readGroup, *group); err != nil {
		return err
	}
	if member == nil || *member == "" || len(*member) > longestMember && len([]rune(*member)) > longestMember {
		return kafkaproto.ErrInvalidRequest
	}
	*group, *member = strings.Clone(*group), strings.Clone(*member) // they stay longer than the request's frame
	return nil
}
