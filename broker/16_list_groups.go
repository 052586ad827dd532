package broker

// ListGroups (key 16): lists the groups that this broker coordinates
//
// Versions: 0-5. A state filter (KIP-518) from 4, a type filter (KIP-848) from 5.
//
// Behaviour:
//   - Filters are case-insensitive. An unknown state or type matches no group.
//   - While any of this broker's coordinators is loading, the whole request fails with COORDINATOR_LOAD_IN_PROGRESS.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleListGroups(s *Server, r *request) {
	req := r.req.(*kmsg.ListGroupsRequest)
	resp := kmsg.NewPtrListGroupsResponse()
	if s.groups == nil {
		resp.ErrorCode = kafkaproto.ErrCoordinatorNotAvailable.Num
		r.reply(resp)
		return
	}
	if _, ok := s.groups.Partitions(); !ok { // without __consumer_offsets there are no groups
		r.reply(resp)
		return
	}
	input := groups.ListGroups{}
	if req.Version >= 4 {
		input.States = req.StatesFilter
	}
	if req.Version >= 5 {
		input.Types = req.TypesFilter
	}
	all := r.may(describeCluster, clusterResource)
	s.groups.Each(input, func(values []any, err error) {
		for _, v := range values {
			listed, listErr := typedReply[[]groups.ListedGroup](v, err)
			if err = listErr; err != nil {
				break
			}
			for _, g := range listed {
				if !all && !r.may(describeGroup, g.Group) {
					continue
				}
				resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
					Group: g.Group, ProtocolType: g.ProtocolType, GroupState: g.State, GroupType: g.Type,
				})
			}
		}
		if err != nil {
			resp.ErrorCode, resp.Groups = kafkaproto.Code(err), nil
		}
		r.reply(resp)
	})
}
