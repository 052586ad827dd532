package broker

// ListGroups (key 16): the groups that this broker coordinates
//
// Versions: 0-5. A filter by state (KIP-518) from 4, by type (KIP-848) from 5.
//
// Behaviour:
//   - Filters ignore upper and lower case. The name of an unknown state or type matches no group.
//   - While one of this broker's coordinators loads its groups, the whole response is COORDINATOR_LOAD_IN_PROGRESS.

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
	if _, ok := s.groups.Partitions(); !ok { // the topic does not exist, so no group does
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
	all := r.may(describeCluster, theCluster)
	s.groups.Each(input, func(values []any, err error) {
		for _, v := range values {
			listed, listErr := answerOf[[]groups.ListedGroup](v, err)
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
