package broker

// ConsumerGroupHeartbeat (key 68): reports a member's subscription and owned partitions, and returns its assignment (KIP-848)
//
// Versions: 0-1. Subscriptions by regular expression from 1 on, where members choose their ids themselves.
//
// Behaviour:
//   - A member joins with epoch 0, and leaves with -1; a static member leaves temporarily with -2.
//   - Null fields are unchanged. Topics that the member may not describe are TOPIC_AUTHORIZATION_FAILED; those that a regular expression
//     finds are omitted.
//   - If the cluster has group.version 0, or group.coordinator.rebalance.protocols lacks "consumer", the response is UNSUPPORTED_VERSION.

import (
	"encoding/base64"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/env"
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
	s.askGroup(req.Group, consumerHeartbeat(s, r, req), func(value any, err error) {
		answer, err := answerOf[*consumer.HeartbeatAnswer](value, err)
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			r.reply(resp)
			return
		}
		resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &answer.MemberID, answer.Epoch, int32(answer.Interval.Milliseconds())
		if answer.IsAssigned {
			resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: make([]kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic, len(answer.Assigned))}
			for i, t := range answer.Assigned {
				resp.Assignment.Topics[i] = kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.Topic, Partitions: t.Partitions}
			}
		}
		r.reply(resp)
	})
}

// servesConsumerGroups tells whether groups may speak the consumer protocol.
func servesConsumerGroups(s *Server) bool {
	return s.servesProtocol(controller.GroupVersion, "consumer")
}

// servesProtocol tells whether the cluster has the feature that a protocol of groups needs, and this broker is to serve it.
func (s *Server) servesProtocol(feature, protocol string) bool {
	return s.quorum.Image().Features()[feature] >= 1 && slices.Contains(s.config.List("group.coordinator.rebalance.protocols"), protocol)
}

// consumerHeartbeat makes the coordinator's input.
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
	// Clients send their expression only once, but any heartbeat may refresh it. The search can outlive the request.
	if subject := r.subject; s.authorizer != nil && r.principal.Type != nodes.PrincipalType {
		in.MayDescribe = func(topic string) bool { return s.authorizer.allows(subject, describeTopic, topic) }
	}
	return in
}

// randomID is an id as Kafka makes them: 16 random bytes in base64url, of which the first character is no dash.
func randomID(rand env.Rand) string {
	var id [16]byte
	for {
		rand.Read(id[:])
		id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
		if text := base64.RawURLEncoding.EncodeToString(id[:]); text[0] != '-' {
			return text
		}
	}
}
