package link

// After a switch, controller.Link.Seen has the ACLs and quotas that both clusters have had, and switchRecord.Passwords the credentials. They
// show which cluster has made a change. With --apply-access, the link repeats those of this cluster at the source, and never reverts the others.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// applyAccessLevel is the first streambus.version at which no broker drops wire.LinkSettings.ApplyAccess.
const applyAccessLevel = 9

// checkApplyAccess returns an error if the link cannot follow that setting.
func (s *source) checkApplyAccess(ctx context.Context) error {
	switch {
	case !s.ApplyAccess:
		return nil
	case !s.standby || s.opened.Paired || !s.copies("acls"):
		return errors.New("--apply-access needs a standby or forwarding link without --skip acls")
	case s.Quorum.Image().Features()[controller.StreambusVersion] < applyAccessLevel:
		return fmt.Errorf("--apply-access needs %s %d", controller.StreambusVersion, applyAccessLevel)
	}
	resp, err := (&kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true, EndpointType: 1}).RequestWith(ctx, s)
	if err != nil {
		return err
	}
	if lacks(resp.ClusterAuthorizedOperations, kmsg.ACLOperationAlter) {
		err = s.denied("Alter", "--cluster")
	}
	if s.copies("quotas") && lacks(resp.ClusterAuthorizedOperations, kmsg.ACLOperationAlterConfigs) {
		err = errors.Join(err, s.denied("AlterConfigs", "--cluster"))
	}
	return err
}

// lacks reports whether the authorized operations of a response are known, and exclude one.
func lacks(granted int32, operation kmsg.ACLOperation) bool {
	return granted > 0 && granted&(1<<operation) == 0
}

// syncAccess applies this cluster's changes if the link should, and updates the record of what both clusters have had. It reports whether
// the caller must store that. a may be nil.
func (b *backRun) syncAccess(ctx context.Context, a *access) (changed bool, err error) {
	if a == nil {
		return false, nil
	}
	quotas, quotasErr := b.readQuotas(ctx)
	if b.ApplyAccess && b.isCopying() && !b.isOutdated() {
		err = errors.Join(b.applyACLChanges(ctx, a), b.removeUsers(ctx, a), quotasErr)
		if quotasErr == nil {
			err = errors.Join(err, b.applyQuotaChanges(ctx, a.image, quotas))
		}
	}
	if !maps.Equal(a.passwords, b.switched.Passwords) {
		b.switched.Passwords = a.passwords
		changed = true
	}
	if seen := b.sharedRules(a, quotas); quotasErr == nil && !slices.Equal(seen, b.link.Seen) {
		b.link.Seen = seen
		changed = true
	}
	return changed, err
}

// sharedRules returns the next value of Seen. It forgets a rule once both clusters lack it.
func (b *backRun) sharedRules(a *access, quotas map[quota]float64) (seen []int64) {
	clusters := map[int64]int{}
	for i := range a.acls {
		clusters[hashOfACL(&a.acls[i])]++
	}
	for acl := range a.image.Rules().All() {
		clusters[hashOfACL(acl)]++
	}
	for q := range quotas {
		clusters[q.hash()]++
	}
	for q := range quotasOf(a.image) {
		clusters[q.hash()]++
	}
	for hash, n := range clusters {
		if n > 1 || b.wasShared(hash) {
			seen = append(seen, hash)
		}
	}
	groupConfigs, _ := slices.BinarySearch(b.link.Seen, 0)
	return sortedSet(append(seen, b.link.Seen[:groupConfigs]...))
}

func (b *backRun) wasShared(hash int64) bool {
	_, found := slices.BinarySearch(b.link.Seen, hash)
	return found
}

func quotasOf(image *controller.Image) map[quota]float64 {
	quotas := map[quota]float64{}
	for e, limits := range image.Quotas().All() {
		for kind, value := range limits {
			quotas[quota{e, kind}] = value
		}
	}
	return quotas
}

// applyACLChanges keeps the order of the changes, and stops at an error, so that no ALLOW precedes a DENY that limits it.
func (b *backRun) applyACLChanges(ctx context.Context, a *access) error {
	changes := slices.DeleteFunc(slices.Clone(a.changes), func(c *accessChange) bool { return c.acl == nil || !c.automatic || !a.enforcedThere })
	for len(changes) > 0 {
		first, n := changes[0], 1
		for n < min(len(changes), maxRulesPerCommand) && changes[n].remove == first.remove && changes[n].acl.Permission == first.acl.Permission {
			n++
		}
		send := b.createACLs
		if first.remove {
			send = b.deleteACLs
		}
		for _, c := range changes[:n] {
			b.Logger.Info("changing an ACL at the link's source", "link", b.link.Name, "acl", c.acl.String(), "remove", c.remove)
		}
		err := send(ctx, changes[:n])
		if err != nil {
			return err
		}
		changes = changes[n:]
	}
	return nil
}

func (b *backRun) createACLs(ctx context.Context, changes []*accessChange) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, c := range changes {
		a := c.acl
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: a.Resource, ResourceName: a.Name, ResourcePatternType: a.Pattern, Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission,
		})
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, b.rejection(r.ErrorCode, r.ErrorMessage, "Alter", "--cluster"))
	}
	return err
}

func (b *backRun) deleteACLs(ctx context.Context, changes []*accessChange) error {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, c := range changes {
		a := c.acl
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: a.Resource, ResourceName: &a.Name, ResourcePatternType: a.Pattern, Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, PermissionType: a.Permission,
		})
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err = cmp.Or(err, b.rejection(r.ErrorCode, r.ErrorMessage, "Alter", "--cluster"))
	}
	return err
}

// removeUsers sends a request for each credential, because a request may name a user only once.
func (b *backRun) removeUsers(ctx context.Context, a *access) (errs error) {
	for _, c := range a.changes {
		if c.acl != nil || !c.automatic {
			continue
		}
		b.Logger.Info("removing credentials at the link's source", "link", b.link.Name, "user", c.user.Name, "mechanism", c.user.Mechanism)
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: c.user.Name, Mechanism: int8(c.user.Mechanism)}}
		resp, err := req.RequestWith(ctx, b.source)
		if err != nil {
			return err
		}
		for _, r := range resp.Results {
			if r.ErrorCode != kafkaproto.ErrResourceNotFound.Num {
				errs = errors.Join(errs, wrapError("user "+r.User, b.rejection(r.ErrorCode, r.ErrorMessage, "Alter", "--cluster")))
			}
		}
	}
	return errs
}

// applyQuotaChanges leaves the quotas of the link's own user alone. A quota that both clusters have gets this one's value.
func (b *backRun) applyQuotaChanges(ctx context.Context, image *controller.Image, there map[quota]float64) error {
	if !b.copies("quotas") {
		return nil
	}
	ops := map[security.QuotaEntity][]kmsg.AlterClientQuotasRequestEntryOp{}
	here := quotasOf(image)
	for q, value := range here {
		if current, exists := there[q]; current != value && (exists || !b.wasShared(q.hash())) {
			ops[q.entity] = append(ops[q.entity], kmsg.AlterClientQuotasRequestEntryOp{Key: q.kind.String(), Value: value})
		}
	}
	for q := range there {
		if _, exists := here[q]; !exists && b.wasShared(q.hash()) {
			ops[q.entity] = append(ops[q.entity], kmsg.AlterClientQuotasRequestEntryOp{Key: q.kind.String(), Remove: true})
		}
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	for e, list := range ops {
		if e.User == security.Named(b.user) {
			continue
		}
		entry := kmsg.AlterClientQuotasRequestEntry{Ops: list}
		for kind, part := range map[string]security.QuotaName{"user": e.User, "client-id": e.ClientID, "ip": e.IP} {
			if part.Name != "" {
				entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: &part.Name})
			} else if part.Given {
				entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: kind})
			}
		}
		req.Entries = append(req.Entries, entry)
	}
	if len(req.Entries) == 0 {
		return nil
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, r := range resp.Entries {
		err = cmp.Or(err, b.rejection(r.ErrorCode, r.ErrorMessage, "AlterConfigs", "--cluster"))
	}
	return err
}
