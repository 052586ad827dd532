package ui

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

// previewDenial lists the ALLOW ACLs that a new DENY overrides, and so the principals that lose access.
func (v *visit) previewDenial(deny cli.ACL) (dependencies, error) {
	var overridden []cli.ACL
	var principals []string
	request := &v1.ListACLsRequest{PageSize: maxNames}
	for {
		found, err := invoke[*v1.ListACLsResponse](v, v1.AccessServiceListACLsProcedure, request)
		if err != nil {
			return nil, err
		}
		for _, a := range found.Acls {
			if allow := aclOf(a); overrides(deny, allow) {
				overridden = append(overridden, allow)
				principals = append(principals, a.Principal)
			}
		}
		request.PageToken = found.NextPageToken
		if request.PageToken == "" {
			break
		}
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
	return dependencies{}.on("the overridden ACLs", overridden), nil
}

const allUsers = "User:*"

func isGroup(principal string) bool { return strings.HasPrefix(principal, "Group:") }

// impliedBy lists the operations whose ALLOW also allows another.
var impliedBy = map[string][]string{"DESCRIBE": {"READ", "WRITE", "DELETE", "ALTER"}, "DESCRIBE_CONFIGS": {"ALTER_CONFIGS"}}

// overrides reports whether some request can match both ACLs.
func overrides(deny, allow cli.ACL) bool {
	either := func(covers func(a, b cli.ACL) bool) bool { return covers(deny, allow) || covers(allow, deny) }
	return allow.Permission == "ALLOW" && allow.ResourceType == deny.ResourceType && either(coversName) && either(coversPrincipal) && either(coversHost) &&
		(either(coversOperation) || slices.Contains(impliedBy[deny.Operation], allow.Operation))
}

func coversName(a, b cli.ACL) bool {
	if a.PatternType == "PREFIXED" {
		return strings.HasPrefix(b.ResourceName, a.ResourceName)
	}
	return a.ResourceName == "*" || a.ResourceName == b.ResourceName
}

func coversPrincipal(a, b cli.ACL) bool {
	return a.Principal == allUsers || a.Principal == b.Principal || isGroup(a.Principal)
}

func coversOperation(a, b cli.ACL) bool { return a.Operation == "ALL" || a.Operation == b.Operation }

func coversHost(a, b cli.ACL) bool {
	network, _ := netip.ParsePrefix(a.Host) // contains nothing if the host is not a range
	first, _, _ := strings.Cut(b.Host, "/")
	address, _ := netip.ParseAddr(first)
	return a.Host == "*" || a.Host == b.Host || network.Contains(address)
}
