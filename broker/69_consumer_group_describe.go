package broker

// ConsumerGroupDescribe (key 69): returns the state and members of consumer groups (KIP-848)
//
// Versions: 0-1. The member type, classic or consumer (KIP-1099), from 1.
//
// Behaviour:
//   - Each group has its own error. An unknown or classic group gets GROUP_ID_NOT_FOUND.
//   - A group with a topic that the client may not describe gets TOPIC_AUTHORIZATION_FAILED.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/kafkaproto"
)

func handleConsumerGroupDescribe(s *Server, r *request) {
	req := r.req.(*kmsg.ConsumerGroupDescribeRequest)
	if !servesConsumerGroups(s) {
		r.fail(kafkaproto.ErrUnsupportedVersion)
		return
	}
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	resp.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, len(req.Groups))
	g := newMultiReply(r, resp, len(req.Groups))
	for i, group := range req.Groups {
		out := &resp.Groups[i]
		out.Default()
		out.Group = group
		if err := r.mayDescribeGroup(group); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
			g.done()
			continue
		}
		s.submitToGroup(group, consumer.DescribeGroup{Group: group}, func(value any, err error) {
			d, err := typedReply[consumer.DescribedGroup](value, err)
			if err == nil && !r.maySee(&d) {
				err = kafkaproto.ErrTopicAuthorizationFailed.With("The group has described topic(s) that the client is not authorized to describe.")
			}
			if err != nil {
				out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			} else {
				describeConsumers(out, &d)
				if req.IncludeAuthorizedOperations {
					out.AuthorizedOperations = r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
				}
			}
			g.done()
		})
	}
	g.done()
}

// mayDescribeGroup returns an error if the client may not describe the group, or if the group id is empty.
func (r *request) mayDescribeGroup(group string) error {
	if err := r.authorize(describeGroup, group); err != nil || group != "" {
		return err
	}
	return kafkaproto.ErrInvalidGroupID
}

// maySee reports whether the client may describe all topics in the members' current and target assignments.
func (r *request) maySee(d *consumer.DescribedGroup) bool {
	for i := range d.Members {
		for _, topics := range [][]consumer.DescribedTopic{d.Members[i].Assigned, d.Members[i].Target} {
			for _, t := range topics {
				if r.authorize(describeTopic, t.Name) != nil {
					return false
				}
			}
		}
	}
	return true
}

func describeConsumers(out *kmsg.ConsumerGroupDescribeResponseGroup, d *consumer.DescribedGroup) {
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = d.State, d.Epoch, d.TargetEpoch, d.Assignor
	out.Members = make([]kmsg.ConsumerGroupDescribeResponseGroupMember, len(d.Members))
	for i := range d.Members {
		from, to := &d.Members[i], &out.Members[i]
		to.Default()
		to.MemberID, to.InstanceID, to.RackID, to.MemberEpoch = from.MemberID, from.InstanceID, from.Rack, from.Epoch
		to.ClientID, to.ClientHost, to.SubscribedTopics, to.SubscribedTopicRegex = from.ClientID, from.ClientHost, from.Topics, &from.Pattern
		to.Assignment, to.TargetAssignment = describedTopics(from.Assigned), describedTopics(from.Target)
		if to.MemberType = 1; from.Classic {
			to.MemberType = 0
		}
	}
}

func describedTopics(topics []consumer.DescribedTopic) kmsg.Assignment {
	out := kmsg.Assignment{TopicPartitions: make([]kmsg.AssignmentTopicPartition, len(topics))}
	for i, t := range topics {
		out.TopicPartitions[i] = kmsg.AssignmentTopicPartition{TopicID: t.Topic, Topic: t.Name, Partitions: t.Partitions}
	}
	return out
}
