package broker

// DeleteAcls (key 31): deletes and returns the ACLs that match the filters
//
// Versions: 0-3.
//
// Behaviour:
//   - Filters work as in DescribeAcls. Each has its own result, which lists the ACLs that it matched.
//   - A request that matches more than 10,000 ACLs gets INVALID_REQUEST, and deletes none.
//   - Without an authorizer, each filter gets SECURITY_DISABLED.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func handleDeleteACLs(s *Server, r *request) {
	results, err := r.deleteACLs(s)
	if err != nil {
		results = slices.Repeat([]controller.DeleteACLsResult{{Err: err}}, len(r.req.(*kmsg.DeleteACLsRequest).Filters))
	}
	resp := kmsg.NewPtrDeleteACLsResponse()
	for _, a := range results {
		result := kmsg.NewDeleteACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = kafkaproto.Code(a.Err), kafkaproto.Message(a.Err)
		result.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
		for _, d := range a.Deleted {
			out := kmsg.NewDeleteACLsResponseResultMatchingACL()
			out.ResourceType, out.ResourceName, out.ResourcePatternType = d.Resource, d.Name, d.Pattern
			out.Principal, out.Host, out.Operation, out.PermissionType = d.Principal, d.Host, d.Operation, d.Permission
			result.MatchingACLs = append(result.MatchingACLs, out)
		}
		resp.Results = append(resp.Results, result)
	}
	r.reply(resp)
}

func (r *request) deleteACLs(s *Server) ([]controller.DeleteACLsResult, error) {
	if err := r.mayChangeACLs(); err != nil {
		return nil, err
	}
	command := controller.DeleteACLs{}
	for _, f := range r.req.(*kmsg.DeleteACLsRequest).Filters {
		command.Filters = append(command.Filters, security.Filter{
			Resource: f.ResourceType, Name: f.ResourceName, Pattern: f.ResourcePatternType,
			Principal: f.Principal, Host: f.Host, Operation: f.Operation, Permission: f.PermissionType,
		})
	}
	return submitFor[[]controller.DeleteACLsResult](s, r.requester(), command, 0)
}
