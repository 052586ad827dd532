package link

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

var errNoAuthorizer = errors.New("the source enforces ACLs and this cluster has no authorizer, so every client could read the mirrors: " +
	"set authorizer.class.name on all nodes of this cluster, or accept that with --skip acls")

var errForwardingWithoutAuthorizer = errors.New("the source enforces ACLs and this cluster has no authorizer, so every client could write to the source: " +
	"set authorizer.class.name on all nodes of this cluster, or use --mode standby with --skip acls")

// checkAuthorizer returns an error if the link copies ACLs that this cluster would not enforce. That includes a
// source with an authorizer but no ACLs, because it denies access by default. Other failures are left to readRules,
// which sends the same kind of request.
func (s *source) checkAuthorizer(ctx context.Context, l *controller.Link) error {
	if l.State != controller.LinkFollowing || !s.copies("acls") || s.Config.String("authorizer.class.name") != "" {
		return nil
	}
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeCluster
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	if resp, err := req.RequestWith(ctx, s); err == nil && resp.ErrorCode == 0 { // a source without an authorizer returns SECURITY_DISABLED
		if s.Forwarding {
			return errForwardingWithoutAuthorizer
		}
		return errNoAuthorizer
	}
	return nil
}
