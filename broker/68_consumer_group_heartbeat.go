package broker

// ConsumerGroupHeartbeat (key 68): reports a member's subscription and owned partitions, and returns its assignment
// (KIP-848)
//
// Versions: 0-1. From 1 on, members can subscribe by regular expression, and generate their own member ids.
//
// Behaviour:
//   - A member joins with epoch 0, and leaves with -1. A static member leaves temporarily with -2.
//   - A null field means that its value is unchanged.
//   - Subscribing to a topic that the member may not describe fails with TOPIC_AUTHORIZATION_FAILED. A regular
//     expression skips such topics.
//   - The request gets UNSUPPORTED_VERSION if group.version is 0, or if group.coordinator.rebalance.protocols lacks
//     "consumer".

import (
	"encoding/base64"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/nodes"
)

func handleConsumerGroupHeartbeat(s *Server, r *request) {
	req := r.req.(*kmsg.ConsumerGroupHeartbeatRequest)
	if !servesConsumerGroups(s) {
		r.fail(kafkaproto.ErrUnsupportedVersion)
		return
	}
	err := s.memory.groups.admitHeartbeat(r, req.Group, req.MemberEpoch)
	for _, topic := range req.SubscribedTopicNames {
		if err == nil {
			err = r.authorize(describeTopic, topic)
		}
	}
	if err != nil {
		r.fail(err)
		return
	}
	s.submitToGroup(req.Group, consumerHeartbeat(s, r, req), func(value any, err error) {
		result, err := typedReply[*consumer.HeartbeatResponse](value, err)
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			r.reply(resp)
			return
		}
		resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &result.MemberID, result.Epoch, int32(result.Interval.Milliseconds())
		if result.IsAssigned {
			resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: make([]kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic, len(result.Assigned))}
			for i, t := range result.Assigned {
				resp.Assignment.Topics[i] = kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.Topic, Partitions: t.Partitions}
			}
		}
		r.reply(resp)
	})
}

// servesConsumerGroups reports whether the consumer rebalance protocol (KIP-848) is enabled.
func servesConsumerGroups(s *Server) bool {
	return s.servesProtocol(controller.GroupVersion, "consumer")
}

// servesProtocol reports whether a rebalance protocol is enabled, both by its cluster feature and in this broker's
// configuration.
func (s *Server) servesProtocol(feature, protocol string) bool {
	return s.quorum.Image().Features()[feature] >= 1 && slices.Contains(s.config.List("group.coordinator.rebalance.protocols"), protocol)
}

// consumerHeartbeat builds the coordinator's input.
func consumerHeartbeat(s *Server, r *request, req *kmsg.ConsumerGroupHeartbeatRequest) consumer.Heartbeat {
	in := consumer.Heartbeat{
		Group: req.Group, MemberID: req.MemberID, Epoch: req.MemberEpoch, InstanceID: req.InstanceID, Rack: req.RackID,
		ClientID: textOf(r.header.ClientID), ClientHost: memberHost(r.conn.ip), RebalanceTimeout: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		Topics: req.SubscribedTopicNames, Pattern: req.SubscribedTopicRegex, Assignor: req.ServerAssignor, TellsOwned: req.Topics != nil,
	}
	if in.MemberID == "" && req.Version == 0 && req.MemberEpoch == 0 {
		in.MemberID = randomID(s.env.Rand)
	}
	for _, t := range req.Topics {
		in.Owned = append(in.Owned, assign.TopicPartitions{Topic: t.TopicID, Partitions: t.Partitions})
	}
	// A client sends its regular expression only once, but any heartbeat may trigger a re-evaluation, so each one
	// supplies the ACL check. The evaluation can outlive the request.
	if subject := r.subject; s.authorizer != nil && r.principal.Type != nodes.PrincipalType {
		in.MayDescribe = func(topic string) bool { return s.authorizer.allows(subject, describeTopic, topic) }
	}
	return in
}

// randomID generates an id in Kafka's format: a random UUID in base64url that does not start with a dash.
func randomID(rand env.Rand) string {
	for {
		id := randomUUID(rand)
		if text := base64.RawURLEncoding.EncodeToString(id[:]); text[0] != '-' {
			return text
		}
	}
}
