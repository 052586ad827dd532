package broker

// ShareGroupHeartbeat (key 76): reports a share group member's subscription, and returns its assignment (KIP-932)
//
// Versions: 1. Version 0 was a preview, which Kafka has removed too.
//
// Behaviour:
//   - A member joins with epoch 0, and leaves with -1. Members generate their own ids.
//   - Subscribing to a topic that the member may not describe fails with TOPIC_AUTHORIZATION_FAILED.
//   - If share.version is 0, all share group requests get UNSUPPORTED_VERSION.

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
	s.submitToGroup(req.GroupID, in, func(value any, err error) {
		result, err := typedReply[*share.HeartbeatResponse](value, err)
		resp := kmsg.NewPtrShareGroupHeartbeatResponse()
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			r.reply(resp)
			return
		}
		resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &result.MemberID, result.Epoch, int32(result.Interval.Milliseconds())
		if result.IsAssigned {
			resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{TopicPartitions: make([]kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition, len(result.Assigned))}
			for i, t := range result.Assigned {
				resp.Assignment.TopicPartitions[i] = kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.Topic, Partitions: t.Partitions}
			}
		}
		r.reply(resp)
	})
}

// servesShareGroups reports whether share groups are enabled in the cluster.
func (s *shareServer) servesShareGroups() bool {
	return s.quorum.Image().Features()[controller.ShareVersion] >= 1
}

// reject fails a request with a top-level error. As in Kafka, the response lists no topics.
func (s *shareServer) reject(r *request, err error) {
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

// withText adds Kafka's default message to an error without one, for responses to admin clients.
func withText(err error) error {
	if known := kafkaproto.ErrorForCode(kafkaproto.Code(err)); err != nil && kafkaproto.Message(err) == nil && shareErrors[known] != "" {
		return known.With("%s", shareErrors[known])
	}
	return err
}

// maxMemberIDLength is the length of a UUID in text form.
const maxMemberIDLength = 36

// checkShareMember makes the checks common to all member requests: share groups are enabled, the client has READ on the
// group, and the member id is valid.
func (s *shareServer) checkShareMember(r *request, group, member *string) error {
	if !s.servesShareGroups() {
		return kafkaproto.ErrUnsupportedVersion
	}
	if group == nil {
		return kafkaproto.ErrInvalidRequest
	}
	if err := r.authorize(readGroup, *group); err != nil {
		return err
	}
	if member == nil || *member == "" || len(*member) > maxMemberIDLength && len([]rune(*member)) > maxMemberIDLength {
		return kafkaproto.ErrInvalidRequest
	}
	*group, *member = strings.Clone(*group), strings.Clone(*member) // they outlive the request's frame
	return nil
}
