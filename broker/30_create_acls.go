package broker

// CreateAcls (key 30): adds ACLs
//
// Versions: 0-3.
//
// Behaviour:
//   - Each ACL has its own result. A duplicate is not an error.
//   - The response is sent when this broker enforces the new ACLs. The others follow within milliseconds.
//   - Hosts may be CIDR ranges (KIP-1276).
//   - A DENY for Group:NAME fails the whole request with UNSUPPORTED_VERSION below streambus.version 5.
//   - Without an authorizer each ACL gets SECURITY_DISABLED.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// errNoAuthorizer is the error for ACL requests on a broker without an authorizer.
var errNoAuthorizer = kafkaproto.ErrSecurityDisabled.With("No Authorizer is configured.")

func handleCreateACLs(s *Server, r *request) {
	results, err := r.createACLs(s)
	if err != nil {
		results = slices.Repeat([]controller.CreateACLResult{{Err: err}}, len(r.req.(*kmsg.CreateACLsRequest).Creations))
	}
	resp := kmsg.NewPtrCreateACLsResponse()
	for _, a := range results {
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = kafkaproto.Code(a.Err), messageOrEmpty(a.Err)
		resp.Results = append(resp.Results, result)
	}
	r.reply(resp)
}

// mayChangeACLs returns an error if the request may not change ACLs.
func (r *request) mayChangeACLs() error {
	err := r.authorize(alterCluster, clusterResource)
	if err == nil && r.conn.s.authorizer == nil {
		err = errNoAuthorizer
	}
	return err
}

func (r *request) createACLs(s *Server) ([]controller.CreateACLResult, error) {
	if err := r.mayChangeACLs(); err != nil {
		return nil, err
	}
	command := controller.CreateACLs{}
	for _, c := range r.req.(*kmsg.CreateACLsRequest).Creations {
		command.ACLs = append(command.ACLs, security.ACL{
			Resource: c.ResourceType, Name: c.ResourceName, Pattern: c.ResourcePatternType,
			Principal: c.Principal, Host: c.Host, Operation: c.Operation, Permission: c.PermissionType,
		})
	}
	for i := range command.ACLs { // checked on the broker, because the active controller may run an older release
		if err := controller.CheckGroupACL(&command.ACLs[i], s.quorum.Image().Features()[controller.StreambusVersion]); err != nil {
			return nil, err
		}
	}
	return submit[[]controller.CreateACLResult](s, command, 0)
}
