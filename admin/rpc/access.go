package rpc

import (
	"context"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type accessService struct{ s *Server }

// aclRequest has the fields that all requests about ACLs share.
type aclRequest interface {
	GetTopics() []string
	GetGroups() []string
	GetTransactionalIds() []string
	GetDelegationTokens() []string
	GetUsers() []string
	GetCluster() bool
	GetPattern() string
	GetAllowPrincipals() []string
	GetDenyPrincipals() []string
	GetAllowHosts() []string
	GetDenyHosts() []string
	GetOperations() []string
}

func selectionOf(r aclRequest) operations.ACLSelection {
	return operations.ACLSelection{
		Topics: r.GetTopics(), Groups: r.GetGroups(), TransactionalIDs: r.GetTransactionalIds(), DelegationTokens: r.GetDelegationTokens(), Users: r.GetUsers(),
		Cluster: r.GetCluster(), Pattern: r.GetPattern(), AllowPrincipals: r.GetAllowPrincipals(), DenyPrincipals: r.GetDenyPrincipals(),
		AllowHosts: r.GetAllowHosts(), DenyHosts: r.GetDenyHosts(), Operations: r.GetOperations(),
	}
}

// ListACLs implements v1.AccessServiceHandler.
func (accessService) ListACLs(ctx context.Context, req *v1.ListACLsRequest) (*v1.ListACLsResponse, error) {
	selection := selectionOf(req)
	selection.Principals = req.Principals
	found, err := operations.ListACLs(ctx, target(ctx), selection)
	if err != nil {
		return nil, err
	}
	list, next, err := pageOf(req, "", found, func(a *operations.ACL) string {
		return strings.Join([]string{a.ResourceType, a.ResourceName, a.PatternType, a.Principal, a.Permission, a.Operation, a.Host}, "\x00")
	}, nil)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.ListACLsResponse{NextPageToken: next}, rows{"acls": list})
}

// AddACLs implements v1.AccessServiceHandler.
func (accessService) AddACLs(ctx context.Context, req *v1.AddACLsRequest) (*v1.ACLChanges, error) {
	selection := selectionOf(req)
	selection.Producer, selection.Consumer, selection.Idempotent = req.Producer, req.Consumer, req.Idempotent
	selection.Force = req.Force
	return changedACLs(operations.AddACLs(ctx, target(ctx), selection))
}

// RemoveACLs implements v1.AccessServiceHandler.
func (accessService) RemoveACLs(ctx context.Context, req *v1.RemoveACLsRequest) (*v1.ACLChanges, error) {
	selection := selectionOf(req)
	selection.Principals = req.Principals
	return changedACLs(operations.RemoveACLs(ctx, target(ctx), operations.RemoveACLsOptions{Selection: selection, DryRun: req.DryRun, Exact: true}))
}

func changedACLs(changes operations.ACLChanges, err error) (*v1.ACLChanges, error) {
	if len(changes) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.ACLChanges{Errors: errorsOf(err)}, rows{"acls": changes})
}

// ListUsers implements v1.AccessServiceHandler.
func (accessService) ListUsers(ctx context.Context, req *v1.ListUsersRequest) (*v1.ListUsersResponse, error) {
	list, err := operations.ListUsers(ctx, target(ctx), req.Users)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.ListUsersResponse{Errors: errorsOf(err)}, rows{"users": list})
}

// SetPassword implements v1.AccessServiceHandler.
func (accessService) SetPassword(ctx context.Context, req *v1.SetPasswordRequest) (*v1.UserChanges, error) {
	o := operations.PasswordOptions{
		User: req.User, Mechanisms: distinct(req.Mechanisms), Iterations: req.Iterations, Password: func() (string, error) { return req.Password, nil },
		Force: req.Force,
	}
	if len(o.Mechanisms) == 0 {
		o.Mechanisms = operations.SCRAMMechanisms
	}
	return changedUsers(operations.SetPassword(ctx, target(ctx), o))
}

// RemoveUsers implements v1.AccessServiceHandler.
func (accessService) RemoveUsers(ctx context.Context, req *v1.RemoveUsersRequest) (*v1.UserChanges, error) {
	if err := checkNames("users", req.Users); err != nil {
		return nil, err
	}
	if !req.DryRun {
		return changedUsers(operations.RemoveUsers(ctx, target(ctx), req.Users, req.Mechanisms))
	}
	found, err := operations.ListUsers(ctx, target(ctx), req.Users)
	selected := slices.DeleteFunc(found, func(c operations.Credential) bool {
		return len(req.Mechanisms) > 0 && !slices.ContainsFunc(req.Mechanisms, func(m string) bool { return strings.EqualFold(m, c.Mechanism) })
	})
	for i := range selected {
		selected[i].Change = "selected"
	}
	return changedUsers(selected, err)
}

func changedUsers(changes operations.CredentialList, err error) (*v1.UserChanges, error) {
	if len(changes) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.UserChanges{Errors: errorsOf(err)}, rows{"users": changes})
}

// quotaRequest has the fields that identify a quota entity.
type quotaRequest interface {
	GetUser() string
	GetClientId() string
	GetIp() string
	GetDefaultUser() bool
	GetDefaultClientId() bool
	GetDefaultIp() bool
}

func entityOf(r quotaRequest) operations.QuotaEntity {
	return operations.QuotaEntity{
		User: r.GetUser(), ClientID: r.GetClientId(), IP: r.GetIp(), DefaultUser: r.GetDefaultUser(), DefaultClientID: r.GetDefaultClientId(), DefaultIP: r.GetDefaultIp(),
	}
}

// entityMessage writes the default of a kind as a field of its own, because a map of protobuf has no null.
func entityMessage(p operations.QuotaParts) *v1.QuotaEntity {
	isDefault := func(kind string) bool {
		name, ok := p[kind]
		return ok && name == nil
	}
	return &v1.QuotaEntity{
		User: p["user"], ClientId: p["client-id"], Ip: p["ip"], DefaultUser: isDefault("user"), DefaultClientId: isDefault("client-id"), DefaultIp: isDefault("ip"),
	}
}

// ListQuotas implements v1.AccessServiceHandler.
func (accessService) ListQuotas(ctx context.Context, req *v1.ListQuotasRequest) (*v1.ListQuotasResponse, error) {
	list, err := operations.ListQuotas(ctx, target(ctx), entityOf(req))
	if err != nil {
		return nil, err
	}
	resp := &v1.ListQuotasResponse{}
	for _, q := range list {
		resp.Quotas = append(resp.Quotas, &v1.Quotas{Entity: entityMessage(q.Entity), Quotas: q.Quotas})
	}
	return resp, nil
}

// AlterQuotas implements v1.AccessServiceHandler.
func (accessService) AlterQuotas(ctx context.Context, req *v1.AlterQuotasRequest) (*v1.AlterQuotasResponse, error) {
	o := operations.AlterQuotasOptions{Entity: entityOf(req), Remove: req.Remove, All: req.RemoveAll, DryRun: req.DryRun, Force: req.Force}
	set := map[string]string{}
	for name, value := range req.Set {
		set[name] = strconv.FormatFloat(value, 'f', -1, 64)
	}
	if err := checkKeys("set", set); err != nil {
		return nil, err
	}
	o.Set = pairs(set)
	altered, err := operations.AlterQuotas(ctx, target(ctx), o)
	if err != nil {
		return nil, err
	}
	resp := &v1.AlterQuotasResponse{Entity: entityMessage(altered.Entity), DryRun: altered.DryRun}
	return toResponse(resp, rows{"changes": altered.Changes})
}
