package cli

import (
	"context"
	"fmt"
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

// findACLs asks once for each resource in the selection. The broker compares the resources, as only it knows what MATCH selects.
func findACLs(ctx context.Context, client requestor, selection []ACL) (ACLList, error) {
	byResource := map[ACL][]ACL{}
	for _, a := range selection {
		byResource[a.resource()] = append(byResource[a.resource()], a)
	}
	found := ACLList{}
	for resource, wanted := range byResource {
		acls, err := describeACLs(ctx, client, resource)
		if err != nil {
			return nil, err
		}
		for _, a := range acls {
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
