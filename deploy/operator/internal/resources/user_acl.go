package resources

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	allow    = kmsg.ACLPermissionTypeAllow
	deny     = kmsg.ACLPermissionTypeDeny
	literal  = kmsg.ACLResourcePatternTypeLiteral
	prefixed = kmsg.ACLResourcePatternTypePrefixed

	maxACLsPerRequest = 1000
)

var (
	aclPermissions = map[string]kmsg.ACLPermissionType{"": allow, "allow": allow, "deny": deny}
	aclPatterns    = map[string]kmsg.ACLResourcePatternType{"": literal, "literal": literal, "prefix": prefixed}
	aclResources   = map[string]kmsg.ACLResourceType{
		"topic": kmsg.ACLResourceTypeTopic, "group": kmsg.ACLResourceTypeGroup,
		"cluster": kmsg.ACLResourceTypeCluster, "transactionalId": kmsg.ACLResourceTypeTransactionalId,
	}
	aclOperations = map[string]kmsg.ACLOperation{
		"Read": kmsg.ACLOperationRead, "Write": kmsg.ACLOperationWrite, "Create": kmsg.ACLOperationCreate, "Delete": kmsg.ACLOperationDelete,
		"Alter": kmsg.ACLOperationAlter, "Describe": kmsg.ACLOperationDescribe, "ClusterAction": kmsg.ACLOperationClusterAction,
		"AlterConfigs": kmsg.ACLOperationAlterConfigs, "DescribeConfigs": kmsg.ACLOperationDescribeConfigs,
		"IdempotentWrite": kmsg.ACLOperationIdempotentWrite, "All": kmsg.ACLOperationAll,
	}
	// impliedOperations are granted by an ALLOW for another operation.
	impliedOperations = map[kmsg.ACLOperation]kmsg.ACLOperation{
		kmsg.ACLOperationRead: kmsg.ACLOperationDescribe, kmsg.ACLOperationWrite: kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDelete: kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter: kmsg.ACLOperationDescribe,
		kmsg.ACLOperationAlterConfigs: kmsg.ACLOperationDescribeConfigs,
	}
)

// aclRule is an element of spec.authorization.acls.
type aclRule struct {
	Type     string `json:"type"`
	Resource struct {
		Type        string `json:"type"`
		Name        string `json:"name"`
		PatternType string `json:"patternType"`
	} `json:"resource"`
	Host       *string  `json:"host"`      // nil: any host
	Operation  string   `json:"operation"` // deprecated by Strimzi
	Operations []string `json:"operations"`
}

// acl is an ACL without its principal.
type acl struct {
	permission kmsg.ACLPermissionType
	operation  kmsg.ACLOperation
	resource   kmsg.ACLResourceType
	pattern    kmsg.ACLResourcePatternType
	name       string
	host       string
}

func parseACLs(rules []aclRule) (acls []acl, warnings []string, err error) {
	for i, rule := range rules {
		a := acl{
			permission: aclPermissions[rule.Type], resource: aclResources[rule.Resource.Type], pattern: aclPatterns[rule.Resource.PatternType],
			name: rule.Resource.Name, host: "*",
		}
		if rule.Host != nil {
			a.host = *rule.Host
		}
		if a.resource == kmsg.ACLResourceTypeCluster {
			a.name, a.pattern = "kafka-cluster", literal
		}
		invalid := func(format string, args ...any) error {
			return notReady(reasonInvalidSpec, "spec.authorization.acls[%d] %s.", i, fmt.Sprintf(format, args...))
		}
		_, addressErr := netip.ParseAddr(a.host)
		_, rangeErr := netip.ParsePrefix(a.host)
		switch {
		case a.permission == 0:
			return nil, nil, invalid("has the unknown type %q", rule.Type)
		case a.resource == 0:
			return nil, nil, invalid("has the unknown resource type %q", rule.Resource.Type)
		case a.pattern == 0:
			return nil, nil, invalid("has the unknown patternType %q", rule.Resource.PatternType)
		case a.name == "":
			return nil, nil, invalid("needs resource.name")
		case (rule.Operation == "") == (rule.Operations == nil):
			return nil, nil, invalid("needs either operations or operation")
		case a.host == "":
			return nil, nil, invalid(`has an empty host. Use "*" for any host`)
		case strings.Contains(a.host, "/") && rangeErr != nil:
			return nil, nil, invalid("has the invalid CIDR range %q", a.host)
		case a.host != "*" && addressErr != nil && rangeErr != nil:
			warnings = append(warnings, fmt.Sprintf("spec.authorization.acls[%d] matches no client, because the host %q is not an IP address.", i, a.host))
		}
		if rule.Operation != "" {
			rule.Operations = []string{rule.Operation}
		}
		for _, name := range rule.Operations {
			if a.operation = aclOperations[name]; a.operation == 0 {
				return nil, nil, invalid("has the unknown operation %q", name)
			}
			acls = append(acls, a)
		}
	}
	return acls, warnings, nil
}

// covers reports whether a and b are ALLOW rules, and a grants all that b grants.
func (a acl) covers(b acl) bool {
	if a.permission != allow || b.permission != allow || a.resource != b.resource || a.host != "*" && a.host != b.host {
		return false
	}
	if a.operation != kmsg.ACLOperationAll && a.operation != b.operation && impliedOperations[a.operation] != b.operation {
		return false
	}
	if a.pattern == prefixed {
		return strings.HasPrefix(b.name, a.name) && (b.pattern == prefixed || b.name != "*")
	}
	return a.name == "*" || b.pattern == literal && a.name == b.name
}

// aclStep creates or deletes ACLs, in any order.
type aclStep struct {
	create bool
	acls   []acl
}

// planACLs orders the changes from current to wanted, which Kafka cannot make atomically. At every point, the user's rights are a subset of
// the current rights (steps 0 to 2), or of the wanted rights (steps 3 to 5).
//
// Deleting all obsolete ALLOW rules first would achieve that too. But clients treat an authorization error as fatal, so a rule that is only
// narrowed or widened, such as from a name to a prefix, must overlap with its replacement.
func planACLs(current, wanted []acl) []aclStep {
	steps := []aclStep{
		{create: true},  // DENY
		{create: true},  // ALLOW that adds no rights
		{create: false}, // ALLOW with rights that end
		{create: true},  // ALLOW with new rights
		{create: false}, // ALLOW whose rights continue
		{create: false}, // DENY
	}
	assign := func(acls, others []acl, denyStep, coveredStep, otherStep int) {
		seen := map[acl]bool{}
		for _, a := range others {
			seen[a] = true
		}
		for _, a := range acls {
			if seen[a] {
				continue
			}
			seen[a] = true
			step := otherStep
			if a.permission == deny {
				step = denyStep
			} else if slices.ContainsFunc(others, func(o acl) bool { return o.covers(a) }) {
				step = coveredStep
			}
			steps[step].acls = append(steps[step].acls, a)
		}
	}
	assign(wanted, current, 0, 1, 3)
	assign(current, wanted, 5, 4, 2)
	return steps
}

// setACLs makes the ACLs of a user equal to wanted. A cluster without an authorizer has none.
func setACLs(ctx context.Context, s *session, user string, wanted []acl) error {
	if !s.authorizes() {
		return nil
	}
	principal := "User:" + user
	current, err := describeACLs(ctx, s, principal)
	if err != nil {
		return err
	}
	for _, step := range planACLs(current, wanted) {
		send := deleteACLs
		if step.create {
			send = createACLs
		}
		for chunk := range slices.Chunk(step.acls, maxACLsPerRequest) {
			if err := send(ctx, s, principal, chunk); err != nil {
				return err
			}
		}
	}
	return nil
}

func describeACLs(ctx context.Context, s *session, principal string) ([]acl, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.Principal = &principal
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	var acls []acl
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			acls = append(acls, acl{a.PermissionType, a.Operation, r.ResourceType, r.ResourcePatternType, r.ResourceName, a.Host})
		}
	}
	return acls, kafkaError("describe the ACLs", resp.ErrorCode, resp.ErrorMessage)
}

func createACLs(ctx context.Context, s *session, principal string, acls []acl) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, a := range acls {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			Principal: principal, PermissionType: a.permission, Operation: a.operation,
			ResourceType: a.resource, ResourcePatternType: a.pattern, ResourceName: a.name, Host: a.host,
		})
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	for _, result := range resp.Results {
		err = cmp.Or(err, kafkaError("create an ACL", result.ErrorCode, result.ErrorMessage))
	}
	return err
}

func deleteACLs(ctx context.Context, s *session, principal string, acls []acl) error {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, a := range acls {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			Principal: &principal, PermissionType: a.permission, Operation: a.operation,
			ResourceType: a.resource, ResourcePatternType: a.pattern, ResourceName: &a.name, Host: &a.host,
		})
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	for _, result := range resp.Results {
		err = cmp.Or(err, kafkaError("delete an ACL", result.ErrorCode, result.ErrorMessage))
		for _, matched := range result.MatchingACLs {
			err = cmp.Or(err, kafkaError("delete an ACL", matched.ErrorCode, matched.ErrorMessage))
		}
	}
	return err
}
