package broker

// ShareGroupDescribe (key 77): returns the state and members of share groups (KIP-932)
//
// Versions: 1.
//
// Behaviour:
//   - Each group has its own error. An unknown group, or one of another type, gets GROUP_ID_NOT_FOUND.
//   - A group with a topic that the client may not describe gets TOPIC_AUTHORIZATION_FAILED.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

func handleShareGroupDescribe(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.ShareGroupDescribeRequest)
	if !s.servesShareGroups() {
		r.fail(kafkaproto.ErrUnsupportedVersion)
		return
	}
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	resp.Groups = make([]kmsg.ShareGroupDescribeResponseGroup, len(req.GroupIDs))
	g := newMultiReply(r, resp, len(req.GroupIDs))
	for i, group := range req.GroupIDs {
		out := &resp.Groups[i]
		out.Default()
		out.GroupID = group
		if err := r.authorize(describeGroup, group); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
			g.done()
			continue
		}
		s.submitToGroup(group, share.DescribeGroup{Group: group}, func(value any, err error) {
			d, err := typedReply[share.DescribedGroup](value, err)
			if err == nil && !r.maySeeShares(&d) {
				err = kafkaproto.ErrTopicAuthorizationFailed.With("The group has described topic(s) that the client is not authorized to describe.")
			}
			if err != nil {
				out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			} else {
				describeShares(out, &d)
				if req.IncludeAuthorizedOperations {
					out.AuthorizedOperations = r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
				}
			}
			g.done()
		})
	}
	g.done()
}

func (r *request) maySeeShares(d *share.DescribedGroup) bool {
	for i := range d.Members {
		for _, t := range d.Members[i].Assigned {
			if r.authorize(describeTopic, t.Name) != nil {
				return false
			}
		}
	}
	return true
}

func describeShares(out *kmsg.ShareGroupDescribeResponseGroup, d *share.DescribedGroup) {
	out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor = d.State, d.Epoch, d.TargetEpoch, d.Assignor
	out.Members = make([]kmsg.ShareGroupDescribeResponseGroupMember, len(d.Members))
	for i := range d.Members {
		from, to := &d.Members[i], &out.Members[i]
		to.Default()
		to.MemberID, to.RackID, to.MemberEpoch = from.MemberID, from.Rack, from.Epoch
		to.ClientID, to.ClientHost, to.SubscribedTopicNames = from.ClientID, from.ClientHost, from.Topics
		to.Assignment.TopicPartitions = make([]kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition, len(from.Assigned))
		for j, t := range from.Assigned {
			to.Assignment.TopicPartitions[j] = kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.Topic, Topic: t.Name, Partitions: t.Partitions}
		}
	}
}
