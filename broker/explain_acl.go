package broker

import (
	"encoding/json"
	"errors"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/aclexplain"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// reasonUnknownGroups explains a denial that has no other reason.
const reasonUnknownGroups = "the user's groups are unknown, so the DENY ACLs of all groups apply: see groups_unknown in streambus cluster health"

// explain serves extension.ExplainACL. a is nil on a broker without an authorizer.
func (a *aclAuthorizer) explain(caller *subject, body []byte) ([]byte, error) {
	if a == nil {
		return nil, errNoAuthorizer
	}
	var req aclexplain.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	who, err := clientToExplain(caller, &req)
	if err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	access := security.ACL{
		Resource: kmsg.ACLResourceType(req.ResourceType), Name: req.ResourceName, Operation: kmsg.ACLOperation(req.Operation),
		Principal: who.Principal.String(), Host: "*", Pattern: kmsg.ACLResourcePatternTypeLiteral, Permission: kmsg.ACLPermissionTypeAllow,
	}
	if err := access.Validate(); err != nil {
		return nil, err
	}
	s := a.SubjectWithGroups(caller.Rules(), who.Principal, who.Groups)
	ifComplete := a.SubjectWithGroups(caller.Rules(), who.Principal, who.Groups.WithIncomplete(false))
	result := aclexplain.Result{
		Principal: access.Principal, Groups: slices.AppendSeq([]string{}, who.Groups.All()), Host: who.Address.String(),
		Allowed: s.Allows(who.Address, access.Operation, access.Resource, access.Name),
	}
	acl := s.Deciding(who.Address, access.Operation, access.Resource, access.Name)
	if acl != nil {
		result.ACL = &aclexplain.ACL{
			ResourceName: acl.Name, PatternType: acl.Pattern.String(), Principal: acl.Principal, Host: acl.Host, Operation: int8(acl.Operation),
		}
	}
	switch {
	case s.SuperUser():
		result.Reason = "super.users names the principal or one of its groups"
	case acl != nil && result.Allowed:
		result.Reason = "an ACL allows the operation, and none denies it"
	case acl != nil && ifComplete.Allows(who.Address, access.Operation, access.Resource, access.Name):
		result.Reason = reasonUnknownGroups
	case acl != nil:
		result.Reason = "an ACL denies the operation"
	case result.Allowed:
		result.Reason = "the resource has no ACL, and allow.everyone.if.no.acl.found is true"
	default:
		result.Reason = "no ACL allows the operation"
	}
	return json.Marshal(result)
}

func clientToExplain(caller *subject, req *aclexplain.Request) (who security.Client, err error) {
	who = security.Client{Principal: *caller.of, Groups: caller.groups, Address: caller.address}
	if req.Host != "" {
		if who.Address, err = netip.ParseAddr(req.Host); err != nil {
			return who, errors.New("the host must be an IP address")
		}
		who.Address = who.Address.Unmap()
	}
	if req.Principal != "" {
		if who.Principal, err = security.ParsePrincipal(req.Principal); err != nil || who.Principal.Type != security.UserType {
			return who, errors.New("the principal must be User:NAME, with its groups given separately")
		}
	}
	if req.Principal != "" || len(req.Groups) > 0 {
		who.Groups, err = security.NewGroups(req.Groups...)
	}
	return who, err
}
