package broker

// DescribeGroups (key 15): returns the state and members of classic groups
//
// Versions: 0-6. Authorized operations (KIP-430) from 3, group instance ids (KIP-345) from 4, error messages (KIP-1043)
// from 6.
//
// Behaviour:
//   - Each group has its own error. Groups are returned in request order.
//   - An unknown group, or one of another type, is reported in state Dead. From version 6 on it also gets
//     GROUP_ID_NOT_FOUND.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeGroups(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeGroupsRequest)
	resp := kmsg.NewPtrDescribeGroupsResponse()
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(req.Groups))
	includeOperations := req.Version >= 3 && req.IncludeAuthorizedOperations
	g := newMultiReply(r, resp, len(req.Groups))
	for i, group := range req.Groups {
		out := &resp.Groups[i]
		out.Default()
		out.Group, out.AuthorizedOperations = group, operationsNotRequested
		if err := r.authorize(describeGroup, group); err != nil {
			describe(out, req.Version, nil, err)
			g.done()
			continue
		}
		s.submitToGroup(group, classic.DescribeGroup{Group: group}, func(value any, err error) {
			describe(out, req.Version, value, err)
			if includeOperations && out.ErrorCode == 0 {
				out.AuthorizedOperations = r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
			}
			g.done()
		})
	}
	g.done()
}

func describe(out *kmsg.DescribeGroupsResponseGroup, version int16, value any, err error) {
	d, err := typedReply[classic.DescribedGroup](value, err)
	if err == nil && d.State == classic.Dead && version >= 6 {
		if err = kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", out.Group); d.IsOtherKind {
			err = kafkaproto.ErrGroupIDNotFound.With("Group %s is not a classic group.", out.Group)
		}
	}
	out.State, out.ProtocolType, out.Protocol = d.State, d.ProtocolType, d.Protocol
	if err != nil {
		out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
		return
	}
	out.Members = make([]kmsg.DescribeGroupsResponseGroupMember, len(d.Members))
	for i := range d.Members {
		m := &d.Members[i]
		out.Members[i] = kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost,
			ProtocolMetadata: m.Metadata, MemberAssignment: m.Assignment,
		}
	}
}
