package broker

// DescribeAcls (key 29): lists the ACLs that match a filter
//
// Versions: 0-3.
//
// Behaviour:
//   - Pattern type MATCH selects all ACLs that apply to the named resource (KIP-290).
//   - Without an authorizer, every request gets SECURITY_DISABLED. MirrorMaker 2 and UIs interpret that as a cluster
//     without ACLs, whereas they would treat an unsupported API as an error.
//   - A filter with an UNKNOWN field gets INVALID_REQUEST. Kafka closes the connection instead.

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func handleDescribeACLs(s *Server, r *request) {
	if s.authorizer == nil {
		r.fail(kafkaproto.ErrSecurityDisabled.With("No Authorizer is configured on the broker"))
		return
	}
	req := r.req.(*kmsg.DescribeACLsRequest)
	f := security.Filter{
		Resource: req.ResourceType, Name: req.ResourceName, Pattern: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, Permission: req.PermissionType,
	}
	if err := f.Validate(); err != nil {
		r.fail(err)
		return
	}
	acls := slices.SortedFunc(s.quorum.Image().Rules().Matching(&f), func(a, b *security.ACL) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.Principal, b.Principal))
	})
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.ErrorMessage = messageOrEmpty(nil)
	resp.Resources = []kmsg.DescribeACLsResponseResource{}
	for _, a := range acls {
		last := len(resp.Resources) - 1
		if last < 0 || resp.Resources[last].ResourceType != a.Resource || resp.Resources[last].ResourceName != a.Name || resp.Resources[last].ResourcePatternType != a.Pattern {
			of := kmsg.NewDescribeACLsResponseResource()
			of.ResourceType, of.ResourceName, of.ResourcePatternType = a.Resource, a.Name, a.Pattern
			resp.Resources, last = append(resp.Resources, of), last+1
		}
		out := kmsg.NewDescribeACLsResponseResourceACL()
		out.Principal, out.Host, out.Operation, out.PermissionType = a.Principal, a.Host, a.Operation, a.Permission
		resp.Resources[last].ACLs = append(resp.Resources[last].ACLs, out)
	}
	r.reply(resp)
}

// messageOrEmpty is kafkaproto.Message for fields that Kafka sets to an empty string, rather than null, on success.
func messageOrEmpty(err error) *string {
	if err == nil {
		return new(string)
	}
	return kafkaproto.Message(err)
}
