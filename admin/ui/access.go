package ui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/security"
)

// access starts a page about ACLs, users or quotas.
func (v *visit) access(title string) {
	v.Title = title
	v.Tabs = v.accessTabs()
}

func (v *visit) accessTabs() (tabs []link) {
	if v.mayOnCluster(kmsg.ACLOperationDescribe) {
		tabs = []link{{"ACLs", "/access"}, {"Users", "/access/users"}}
	}
	if v.mayOnCluster(kmsg.ACLOperationDescribeConfigs) {
		tabs = append(tabs, link{"Quotas", "/access/quotas"})
	}
	return tabs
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
		remove := cell{}
		if changes {
			remove = cell{Text: "Remove…", To: buildURL("/access/remove", "resource", a.ResourceType, "name", a.ResourceName, "pattern", a.PatternType,
				"principal", a.Principal, "host", a.Host, "operation", a.Operation, "permission", a.Permission)}
		}
		list.Table.addRow(append(aclCells(aclOf(a)), remove)...)
	}
	v.paginate(list.Table, found.NextPageToken)
	if changes {
		add := v.add("New ACL")
		add.Folded, add.Form = true, v.aclForm()
	}
	return nil
}

func (v *visit) aclForm() *form {
	given := v.r.Form.Get
	return &form{To: "/access", Post: true, Button: "Add…", Fields: []field{
		{Name: "principal", Label: "Principal (User:NAME, Group:NAME or User:*)", Value: given("principal"), Required: true},
		{Name: "permission", Label: "Permission", Kind: "choice", Value: given("permission"), Choices: []string{"ALLOW", "DENY"}},
		{Name: "operation", Label: "Operation", Kind: "choice", Value: given("operation"), Choices: operations.ACLOperations},
		{Name: "resource", Label: "Resource type", Kind: "choice", Value: given("resource"), Choices: aclResources},
		{Name: "name", Label: "Resource name (* for all)", Value: given("name"), Choices: v.topicSuggestions()},
		{Name: "pattern", Label: "Pattern type", Kind: "choice", Value: given("pattern"), Choices: []string{"literal", "prefixed"}},
		{Name: "host", Label: "Host (* for all)", Value: cmp.Or(given("host"), "*"), Required: true},
	}}
}

// aclMessage is a v1.ACL or a v1.ACLChange.
type aclMessage interface {
	GetResourceType() string
	GetResourceName() string
	GetPatternType() string
	GetPrincipal() string
	GetHost() string
	GetOperation() string
	GetPermission() string
}

func aclOf(a aclMessage) operations.ACL {
	return operations.ACL{
		ResourceType: a.GetResourceType(), ResourceName: a.GetResourceName(), PatternType: a.GetPatternType(),
		Principal: a.GetPrincipal(), Host: a.GetHost(), Operation: a.GetOperation(), Permission: a.GetPermission(),
	}
}

func aclCells(a operations.ACL) []cell {
	permission := badge(good, "Allow")
	if a.Permission == "DENY" {
		permission = badge(bad, "Deny")
	}
	return []cell{
		withProblems(text(exactName(a.Principal)), operations.PrincipalProblems(a.Principal)), permission, text(a.Operation), text(sourceName(a.ResourceType)),
		withProblems(text(exactName(a.ResourceName)), a.ResourceProblems()), text(strings.ToLower(a.PatternType)), withProblems(text(exactName(a.Host)), operations.HostProblems(a.Host)),
	}
}

func describeACL(a operations.ACL) string {
	return "ACL " + strings.Join([]string{a.Permission, a.Operation, "on", sourceName(a.ResourceType), exactName(a.ResourceName), "for", exactName(a.Principal)}, " ")
}

func aclTable(list ...operations.ACL) *table {
	t := &table{Head: head("Principal", "Permission", "Operation", "Resource type", "Resource name", "Pattern type", "Host")}
	for _, a := range list {
		t.addRow(aclCells(a)...)
	}
	return t
}

// aclFromForm builds a request for the single ACL in the form. Add and remove requests have the same fields.
func (v *visit) aclFromForm() (*v1.AddACLsRequest, error) {
	request := &v1.AddACLsRequest{Operations: []string{v.get("operation")}, Pattern: strings.ToLower(v.get("pattern"))}
	names := []string{v.exact("name")}
	switch resource := sourceName(strings.ReplaceAll(v.get("resource"), " ", "_")); resource {
	case "topic":
		request.Topics = names
	case "group":
		request.Groups = names
	case "cluster":
		if !slices.Contains([]string{"", "*", security.TheCluster}, names[0]) || request.Pattern == "prefixed" {
			return nil, invalid("the cluster has no name or prefix: clear them, or select another resource type")
		}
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
	hosts := []string{v.exact("host")}
	switch strings.ToUpper(v.get("permission")) {
	case "ALLOW":
		request.AllowPrincipals, request.AllowHosts = []string{v.exact("principal")}, hosts
	case "DENY":
		request.DenyPrincipals, request.DenyHosts = []string{v.exact("principal")}, hosts
	default:
		return nil, invalid("permission: %.40q must be ALLOW or DENY", v.get("permission"))
	}
	return request, nil
}

// addACL plans to add one ACL.
func addACL(v *visit) (*plan, error) {
	v.access("New ACL")
	r, err := v.aclFromForm()
	var added []operations.ACL
	if err == nil {
		added, err = (&operations.ACLSelection{
			Topics: r.Topics, Groups: r.Groups, TransactionalIDs: r.TransactionalIds, DelegationTokens: r.DelegationTokens, Users: r.Users, Cluster: r.Cluster,
			Pattern: r.Pattern, AllowPrincipals: r.AllowPrincipals, AllowHosts: r.AllowHosts, DenyPrincipals: r.DenyPrincipals, DenyHosts: r.DenyHosts,
			Operations: r.Operations,
		}).Complete()
	}
	if err != nil {
		v.add("").Form = v.aclForm()
		return nil, err
	}
	a := added[0]
	v.add("").Table = aclTable(a)
	problems := a.Problems()
	r.Force = len(problems) > 0
	v.Command = aclCommand("add", a, when(r.Force, "--force")...)
	v.Curl = v.shell.curlJSON("POST", "/v1/acls", r)
	p := &plan{
		button: "Add ACL", additive: a.Permission == "ALLOW", denied: !v.allowed().withCluster("ALTER"), editor: &part{Heading: "Edit", Folded: true, Form: v.aclForm()},
		apply: v.calling(v1.AccessServiceAddACLsProcedure, r), next: buildURL("/access", "principal", a.Principal), depends: dependencies{},
		done: describeACL(a) + " added",
	}
	if p.denied {
		return p, nil
	}
	v.warnOfNames(p, problems)
	err = v.previewSoleACL(p, a, false)
	if err == nil && a.Permission == "DENY" && len(problems) == 0 {
		err = v.previewDenial(p, a)
	}
	return p, err
}

// removeACL plans to remove one ACL.
func removeACL(v *visit) (*plan, error) {
	v.access("Remove ACL")
	one, err := v.aclFromForm()
	if err != nil {
		return nil, err
	}
	request := &v1.RemoveACLsRequest{
		Topics: one.Topics, Groups: one.Groups, TransactionalIds: one.TransactionalIds, DelegationTokens: one.DelegationTokens, Users: one.Users, Cluster: one.Cluster,
		Pattern: one.Pattern, AllowPrincipals: one.AllowPrincipals, AllowHosts: one.AllowHosts, DenyPrincipals: one.DenyPrincipals, DenyHosts: one.DenyHosts,
		Operations: one.Operations,
	}
	response, err := dryRun[*v1.ACLChanges](v, v1.AccessServiceRemoveACLsProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if len(response.Acls) == 0 {
		v.add("").addLine("empty", link{"The ACL no longer exists.", ""})
		return nil, nil
	}
	a := aclOf(response.Acls[0])
	if len(response.Acls) > 1 || !request.Cluster && a.ResourceName != v.exact("name") {
		return nil, invalid("the console cannot select exactly this ACL: remove it with kafka-acls")
	}
	v.add("").Table = aclTable(a)
	v.Command = aclCommand("remove", a)
	p := &plan{
		button: "Remove 1 ACL", denied: !v.allowed().withCluster("ALTER"), depends: dependencies{}.on("the ACL", a),
		apply: v.calling(v1.AccessServiceRemoveACLsProcedure, request), next: "/access", done: describeACL(a) + " removed",
	}
	return p, v.previewSoleACL(p, a, true)
}

func aclCommand(verb string, a operations.ACL, options ...string) string {
	resource := []string{"--cluster"}
	if a.ResourceType != "CLUSTER" {
		flag := map[string]string{"TOPIC": "--topic", "GROUP": "--group", "TRANSACTIONAL_ID": "--transactional-id", "DELEGATION_TOKEN": "--delegation-token", "USER": "--user-principal"}
		resource = flags(flag[a.ResourceType], a.ResourceName, "--resource-pattern-type", strings.ToLower(a.PatternType))
	}
	side := "--" + strings.ToLower(a.Permission)
	return command(slices.Concat([]string{"acl", verb}, resource, flags(side+"-principal", a.Principal, side+"-host", a.Host, "--operation", a.Operation), options)...)
}
