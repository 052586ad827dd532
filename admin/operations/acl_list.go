package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListACLs returns the ACLs that a selection matches (DescribeAcls, key 29).
func ListACLs(ctx context.Context, t Target, s ACLSelection) (ACLList, error) {
	selection, err := s.combinations()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return findACLs(ctx, t.requestor(client), selection)
}

// maxDescribedResources is the number of resources beyond which one request for all ACLs is cheaper than a request for each.
const maxDescribedResources = 16

// findACLs returns the ACLs that a selection matches. The patterns MATCH and ANY are left to the broker, with one request per resource.
func findACLs(ctx context.Context, client requestor, selection []ACL) (ACLList, error) {
	byResource := map[ACL][]ACL{}
	for _, a := range selection {
		byResource[a.resource()] = append(byResource[a.resource()], a)
	}
	found := ACLList{}
	filters := slices.Collect(maps.Keys(byResource))
	inexact := func(a ACL) bool { return a.PatternType != "LITERAL" && a.PatternType != "PREFIXED" }
	describeAll := len(filters) > maxDescribedResources && !slices.ContainsFunc(filters, inexact)
	if describeAll {
		filters = []ACL{{}}
	}
	for _, filter := range filters {
		acls, err := describeACLs(ctx, client, filter)
		if err != nil {
			return nil, err
		}
		wanted := byResource[filter]
		for _, a := range acls {
			if describeAll {
				wanted = byResource[a.resource()]
			}
			if slices.ContainsFunc(wanted, func(w ACL) bool { return w.selects(a) }) {
				found = append(found, a)
			}
		}
	}
	slices.SortFunc(found, compareACLs)
	return slices.Compact(found), nil
}

func describeACLs(ctx context.Context, client requestor, resource ACL) (ACLList, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	if resource.ResourceType != "" {
		req.ResourceType, _ = kmsg.ParseACLResourceType(resource.ResourceType)
		req.ResourcePatternType, _ = kmsg.ParseACLResourcePatternType(resource.PatternType)
		req.ResourceName = &resource.ResourceName
	}
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list ACLs: %w", err)
	}
	var list ACLList
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			list = append(list, ACL{
				r.ResourceType.String(), r.ResourceName, r.ResourcePatternType.String(),
				a.Principal, a.Host, operationName(a.Operation), a.PermissionType.String(),
			})
		}
	}
	return list, nil
}
