package ui

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

// listACLs lists all ACLs for a type of resource, or for every type if that is empty.
func (v *visit) listACLs(resourceType string) (list []operations.ACL, err error) {
	request := &v1.ListACLsRequest{PageSize: maxNames}
	for {
		found, err := invoke[*v1.ListACLsResponse](v, v1.AccessServiceListACLsProcedure, request)
		if err != nil {
			return nil, err
		}
		for _, a := range found.Acls {
			if resourceType == "" || a.ResourceType == resourceType {
				list = append(list, aclOf(a))
			}
		}
		request.PageToken = found.NextPageToken
		if request.PageToken == "" {
			return list, nil
		}
	}
}

const allowEveryone = "allow.everyone.if.no.acl.found"

// allowEveryoneClause begins a sentence about the effect of allowEveryone. It returns "" if that is known to be false.
func (v *visit) allowEveryoneClause() string {
	found, _ := invokeWithTimeout[*v1.DescribeConfigsResponse](v, v1.ConfigServiceDescribeConfigsProcedure, &v1.DescribeConfigsRequest{Kind: "broker", All: true})
	clause := "If " + allowEveryone + " is true (it could not be read), "
	for _, broker := range found.GetResources() {
		for _, c := range broker.Configs {
			switch {
			case c.Name != allowEveryone || c.Value == nil:
			case strings.EqualFold(*c.Value, "true"):
				return "Because " + allowEveryone + " is true, "
			default:
				clause = ""
			}
		}
	}
	return clause
}

// previewSoleACL warns if a resource gets its first ACL or loses its last, which changes every user's access under allowEveryone.
// That holds even if the principal or the host matches no client.
func (v *visit) previewSoleACL(p *plan, a operations.ACL, removing bool) error {
	if len(a.ResourceProblems()) > 0 {
		return nil
	}
	clause := v.allowEveryoneClause()
	if clause == "" {
		return nil
	}
	existing, err := v.listACLs(a.ResourceType)
	if err != nil || slices.ContainsFunc(existing, func(other operations.ACL) bool { return coversName(other, a) && (other != a || !removing) }) {
		return err
	}
	warning := &banner{warn, "Locks out", clause + "every user can now access the matching resources that have no ACL. " +
		"With this first ACL, all access that it does not allow ends, including yours. Only super users are exempt."}
	if removing {
		warning = &banner{warn, "Opens access", clause + "every user will have full access to the matching resources that have no other ACL."}
	}
	v.add("").Banner = warning
	p.additive = false
	p.depends.on("whether the resource has other ACLs")
	return nil
}

// previewDenial lists the ALLOW ACLs that a new DENY overrides, and so the principals that lose access.
func (v *visit) previewDenial(p *plan, deny operations.ACL) error {
	existing, err := v.listACLs(deny.ResourceType)
	if err != nil {
		return err
	}
	overridden := slices.DeleteFunc(existing, func(a operations.ACL) bool { return !overrides(deny, a) })
	var principals []string
	for _, a := range overridden {
		principals = append(principals, a.Principal)
		p.depends.on("the overridden ACLs", a)
	}
	who := deny.Principal
	switch {
	case who == allUsers && len(principals) > 0:
		slices.Sort(principals)
		who = "Every user, including " + shortened(strings.Join(slices.Compact(principals), ", "), longValue) + ","
	case who == allUsers:
		who = "Every user"
	case isGroup(who):
		who = "Every member of " + who
	}
	warning := who + " will be denied this access, whatever other ACLs allow. Only super users are exempt."
	if deny.Principal == allUsers || deny.Principal == v.principal {
		warning += " Unless you are one, you lose it too."
	}
	v.add("").Banner = &banner{warn, "Locks out", warning}
	list := v.add("Overridden ACLs")
	list.Table = aclTable(overridden[:min(len(overridden), pageSize)]...)
	list.Table.Empty = "No ACL allows this access."
	if len(overridden) > pageSize {
		list.addLine("faint", link{fmt.Sprintf("Showing the first %d of %s.", pageSize, plural(len(overridden), "ACL")), ""})
	}
	if isGroup(deny.Principal) || slices.ContainsFunc(principals, isGroup) {
		list.addLine("faint", link{"Group memberships are known only at login, so any user counts as a possible member.", ""})
	}
	return nil
}

const allUsers = "User:*"

func isGroup(principal string) bool { return strings.HasPrefix(principal, "Group:") }

// impliedBy lists the operations whose ALLOW also allows another.
var impliedBy = map[string][]string{"DESCRIBE": {"READ", "WRITE", "DELETE", "ALTER"}, "DESCRIBE_CONFIGS": {"ALTER_CONFIGS"}}

// overrides reports whether some request can match both ACLs.
func overrides(deny, allow operations.ACL) bool {
	either := func(covers func(a, b operations.ACL) bool) bool { return covers(deny, allow) || covers(allow, deny) }
	return allow.Permission == "ALLOW" && allow.ResourceType == deny.ResourceType && either(coversName) && either(coversPrincipal) && either(coversHost) &&
		(either(coversOperation) || slices.Contains(impliedBy[deny.Operation], allow.Operation))
}

func coversName(a, b operations.ACL) bool {
	if a.PatternType == "PREFIXED" {
		return strings.HasPrefix(b.ResourceName, a.ResourceName)
	}
	return a.ResourceName == "*" || a.ResourceName == b.ResourceName && b.PatternType != "PREFIXED"
}

func coversPrincipal(a, b operations.ACL) bool {
	return a.Principal == allUsers || a.Principal == b.Principal || isGroup(a.Principal)
}

func coversOperation(a, b operations.ACL) bool {
	return a.Operation == "ALL" || a.Operation == b.Operation
}

func coversHost(a, b operations.ACL) bool {
	network, _ := netip.ParsePrefix(a.Host) // contains nothing if the host is not a range
	first, _, _ := strings.Cut(b.Host, "/")
	address, _ := netip.ParseAddr(first)
	return a.Host == "*" || a.Host == b.Host || network.Contains(address)
}
