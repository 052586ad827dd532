package ui

import (
	"cmp"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/cli"
)

// access starts a page about ACLs, users or quotas.
func (v *visit) access(title string) {
	v.Title = title
	v.Tabs = []link{{"ACLs", "/access"}, {"Users", "/access/users"}, {"Quotas", "/access/quotas"}}
}

// aclResources are the kinds of resources, as ACLs name them.
var aclResources = []string{"topic", "group", "cluster", "transactional id", "delegation token", "user"}

// acls shows a page of ACLs, and the form that adds some.
func acls(v *visit) error {
	v.access("ACLs")
	request := &v1.ListACLsRequest{PageToken: v.get("page")}
	principal, topic := v.get("principal"), v.get("topic")
	if principal != "" {
		request.Principals = []string{principal}
	}
	pattern := ""
	if topic != "" {
		pattern = "match"
		request.Topics, request.Pattern = []string{topic}, pattern
	}
	v.Command = command(append([]string{"acl", "list"}, flags("--principal", principal, "--topic", topic, "--resource-pattern-type", pattern)...)...)
	v.Curl = v.shell.curl("/v1/acls", "principals", principal, "topics", topic, "pattern", pattern)
	found, err := invoke[*v1.ListACLsResponse](v, v1.AccessServiceListACLsProcedure, request)
	if err != nil && rpc.DetailOf(rpc.Error(err)).Name == "SECURITY_DISABLED" {
		v.Command, v.Curl = "", ""
		v.add("").Notice = &notice{
			Title: "Authorization is not enabled",
			Text:  "Every client can perform every operation. To use ACLs, set up authentication, then set these properties on every node:",
			Code:  "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin",
		}
		return nil
	}
	v.add("").Form = &form{To: "/access", Button: "Apply", Fields: []field{
		{Name: "principal", Label: "Principal", Value: principal}, {Name: "topic", Label: "Topic", Value: topic},
	}}
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Class: "dense", Head: head("Principal", "Permission", "Operation", "Resource type", "Resource name", "Pattern type", "Host", ""), Empty: "No ACLs found."}
	changes := v.allowed().withCluster("ALTER")
	for _, a := range found.Acls {
		permission := badge(good, "Allow")
		if a.Permission == "DENY" {
			permission = badge(bad, "Deny")
		}
		remove := cell{}
		if changes {
			remove = cell{Text: "Remove…", To: buildURL("/access/remove", "resource", a.ResourceType, "name", a.ResourceName, "pattern", a.PatternType,
				"principal", a.Principal, "host", a.Host, "operation", a.Operation, "permission", a.Permission)}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			text(a.Principal), permission, text(a.Operation), text(sourceName(a.ResourceType)), text(a.ResourceName), text(strings.ToLower(a.PatternType)),
			text(a.Host), remove,
		})
	}
	v.paginate(list.Table, found.NextPageToken)
	if changes {
		add := v.add("New ACL")
		add.Folded, add.Form = true, v.aclForm()
	}
	return nil
}

func (v *visit) aclForm() *form {
	given := v.r.PostForm.Get
	return &form{To: "/access", Post: true, Button: "Add", Fields: []field{
		{Name: "principal", Label: "Principal (User:NAME, Group:NAME or User:*)", Value: given("principal"), Required: true},
		{Name: "permission", Label: "Permission", Kind: "choice", Value: given("permission"), Choices: []string{"ALLOW", "DENY"}},
		{Name: "operation", Label: "Operation", Kind: "choice", Value: given("operation"), Choices: cli.ACLOperations},
		{Name: "resource", Label: "Resource type", Kind: "choice", Value: given("resource"), Choices: aclResources},
		{Name: "name", Label: "Resource name (* for all)", Value: given("name")},
		{Name: "pattern", Label: "Pattern type", Kind: "choice", Value: given("pattern"), Choices: []string{"literal", "prefixed"}},
		{Name: "host", Label: "Host (* for all)", Value: cmp.Or(given("host"), "*"), Required: true},
	}}
}

// aclFromForm builds a request for the single ACL in the form. Add and remove requests have the same fields.
func (v *visit) aclFromForm() (*v1.AddACLsRequest, error) {
	request := &v1.AddACLsRequest{Operations: []string{v.get("operation")}, Pattern: strings.ToLower(v.get("pattern"))}
	names := []string{v.get("name")}
	switch resource := sourceName(strings.ReplaceAll(v.get("resource"), " ", "_")); resource {
	case "topic":
		request.Topics = names
	case "group":
		request.Groups = names
	case "cluster":
		request.Cluster, request.Pattern = true, ""
	case "transactional id":
		request.TransactionalIds = names
	case "delegation token":
		request.DelegationTokens = names
	case "user":
		request.Users = names
	default:
		return nil, invalid("unknown resource type %.40q", resource)
	}
	hosts := []string{v.get("host")}
	switch strings.ToUpper(v.get("permission")) {
	case "ALLOW":
		request.AllowPrincipals, request.AllowHosts = []string{v.get("principal")}, hosts
	case "DENY":
		request.DenyPrincipals, request.DenyHosts = []string{v.get("principal")}, hosts
	default:
		return nil, invalid("permission: %.40q must be ALLOW or DENY", v.get("permission"))
	}
	return request, nil
}

// addACL adds one ACL.
func addACL(v *visit) error {
	v.access("New ACL")
	request, err := v.aclFromForm()
	if err == nil {
		var response *v1.ACLChanges
		if response, err = invoke[*v1.ACLChanges](v, v1.AccessServiceAddACLsProcedure, request); err == nil && len(response.Errors) == 0 {
			v.redirectTo = buildURL("/access", "principal", v.get("principal"))
			return nil
		} else if err == nil {
			v.errors(response.Errors)
		}
	}
	v.add("").Form = v.aclForm()
	return err
}

// removeACL shows one ACL that would be removed, and then removes it.
func removeACL(v *visit) error {
	v.access("Remove ACL")
	one, err := v.aclFromForm()
	if err != nil {
		return err
	}
	request := &v1.RemoveACLsRequest{
		Topics: one.Topics, Groups: one.Groups, TransactionalIds: one.TransactionalIds, DelegationTokens: one.DelegationTokens, Users: one.Users, Cluster: one.Cluster,
		Pattern: one.Pattern, AllowPrincipals: one.AllowPrincipals, AllowHosts: one.AllowHosts, DenyPrincipals: one.DenyPrincipals, DenyHosts: one.DenyHosts,
		Operations: one.Operations, DryRun: !v.confirmed(),
	}
	response, err := invoke[*v1.ACLChanges](v, v1.AccessServiceRemoveACLsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(response.Errors)
	if v.confirmed() && len(response.Errors) == 0 {
		v.redirectTo = "/access"
		return nil
	}
	plan := v.add("")
	plan.Table = &table{Head: head("Principal", "Permission", "Operation", "Resource type", "Resource name", "Pattern type", "Host"), Empty: "The ACL no longer exists."}
	for _, a := range response.Acls {
		plan.Table.Rows = append(plan.Table.Rows, []cell{
			text(a.Principal), text(strings.ToLower(a.Permission)), text(a.Operation), text(sourceName(a.ResourceType)), text(a.ResourceName), text(strings.ToLower(a.PatternType)), text(a.Host),
		})
	}
	if len(response.Acls) > 0 && !v.confirmed() {
		v.confirmIf(v.allowed().withCluster("ALTER"), v.add(""), "Remove "+plural(len(response.Acls), "ACL"))
	}
	resource := map[bool]string{true: "--cluster"}[request.Cluster]
	words := []string{"acl", "remove", resource}
	if resource == "" {
		flag := map[string]string{"TOPIC": "--topic", "GROUP": "--group", "TRANSACTIONAL_ID": "--transactional-id", "DELEGATION_TOKEN": "--delegation-token", "USER": "--user-principal"}
		words = append(words[:2], flags(flag[v.get("resource")], v.get("name"), "--resource-pattern-type", request.Pattern)...)
	}
	side := "--" + strings.ToLower(v.get("permission"))
	v.Command = command(append(words, flags(side+"-principal", v.get("principal"), side+"-host", v.get("host"), "--operation", v.get("operation"))...)...)
	return nil
}
