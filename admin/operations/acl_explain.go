package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/aclexplain"
)

// ExplainACLOptions describe one operation on one resource, with the names of ACL.
type ExplainACLOptions struct {
	ResourceType, ResourceName, Operation string

	Principal string   // empty: the caller, with the groups of its login
	Groups    []string // of the principal; the broker does not look them up
	Host      string   // empty: the caller's address
}

// ACLExplanation is a broker's decision about an access.
type ACLExplanation struct {
	Allowed   bool     `json:"allowed"`
	Reason    string   `json:"reason"`
	Principal string   `json:"principal"`
	Groups    []string `json:"groups"`
	Host      string   `json:"host"`
	ACL       *ACL     `json:"acl,omitempty"` // nil if no ACL decides
}

// ExplainACL queries a StreamBus broker for the rule that decides an access. It needs DESCRIBE on the cluster.
func ExplainACL(ctx context.Context, t Target, o ExplainACLOptions) (*ACLExplanation, error) {
	req, err := o.request()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var result aclexplain.Result
	if err := extension.ExplainACL.Do(ctx, client, req, &result); err != nil {
		return nil, fmt.Errorf("explain ACLs: %w", err)
	}
	e := &ACLExplanation{Allowed: result.Allowed, Reason: result.Reason, Principal: result.Principal, Groups: result.Groups, Host: result.Host}
	if a := result.ACL; a != nil {
		e.ACL = &ACL{o.ResourceType, a.ResourceName, a.PatternType, a.Principal, a.Host, operationName(kmsg.ACLOperation(a.Operation)), e.Decision()}
	}
	return e, nil
}

func (o ExplainACLOptions) request() (req aclexplain.Request, err error) {
	resource, _ := kmsg.ParseACLResourceType(o.ResourceType)
	operation := operationCode(strings.ToUpper(o.Operation))
	if !slices.Contains(aclOperations[o.ResourceType], operationName(operation)) {
		return req, UnknownName("operation on a "+o.ResourceType, o.Operation, aclOperations[o.ResourceType])
	}
	req = aclexplain.Request{Host: o.Host, Operation: int8(operation), ResourceType: int8(resource), ResourceName: o.ResourceName}
	for _, group := range o.Groups {
		req.Groups = append(req.Groups, strings.TrimPrefix(group, "Group:"))
	}
	switch resource {
	case kmsg.ACLResourceTypeCluster:
		req.ResourceName = clusterName
	case kmsg.ACLResourceTypeUser:
		req.ResourceName, err = principalOf(o.ResourceName)
	}
	if err == nil && o.Principal != "" {
		req.Principal, err = principalOf(o.Principal)
	}
	return req, err
}

func (e *ACLExplanation) Decision() string {
	if e.Allowed {
		return "ALLOW"
	}
	return "DENY"
}
