package link

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// rules are the source's ACLs and quotas, translated for this cluster.
type rules struct {
	acls   []security.ACL
	quotas map[quota]float64
}

type quota struct {
	entity security.QuotaEntity
	kind   security.QuotaKind
}

// hashOf returns a non-negative hash. Hashes are stored in controller.Link.Seen, so the formats that callers pass must
// not change.
func hashOf(format string, values ...any) int64 {
	digest := sha256.Sum256(fmt.Appendf(nil, format, values...))
	return int64(binary.BigEndian.Uint64(digest[:]) >> 1)
}

func hashOfACL(a *security.ACL) int64 {
	return hashOf("%d %q %d %q %q %d %d", a.Resource, a.Name, a.Pattern, a.Principal, a.Host, a.Operation, a.Permission)
}

func (q quota) hash() int64 {
	e := q.entity
	return hashOf("%s %t %q %t %q %t %q", q.kind, e.User.Given, e.User.Name, e.ClientID.Given, e.ClientID.Name, e.IP.Given, e.IP.Name)
}

func (s *source) readRules(ctx context.Context) (r rules, err error) {
	var quotasErr error
	r.acls, err = s.readACLs(ctx, nil)
	r.quotas, quotasErr = s.readQuotas(ctx)
	return r, explainUnreadable(err, quotasErr)
}

// explainUnreadable joins the errors of readACLs and readQuotas.
func explainUnreadable(acls, quotas error) error {
	return errors.Join(wrapError("ACLs (or --skip acls)", acls), wrapError("quotas (or --skip quotas)", quotas))
}

// readACLs returns the ACLs that the link copies, for its mirrors and the planned ones.
func (s *source) readACLs(ctx context.Context, planned []controller.MirrorTopic) (acls []security.ACL, err error) {
	if !s.copies("acls") {
		return nil, nil
	}
	all, _, err := s.describeACLs(ctx)
	var mirrors []string
	for _, t := range mirrorsOf(s.Quorum.Image(), s.opened.Name) {
		mirrors = append(mirrors, t.Name)
	}
	for _, t := range planned {
		mirrors = append(mirrors, t.Name)
	}
	mirrors = sortedSet(mirrors)
	for _, a := range all {
		acls = append(acls, s.localACLs(a, mirrors)...)
	}
	return acls, err
}

// describeACLs returns all ACLs of the source, and whether it has an authorizer.
func (s *source) describeACLs(ctx context.Context) (acls []security.ACL, enforced bool, _ error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, s)
	if err != nil || resp.ErrorCode == kafkaproto.ErrSecurityDisabled.Num {
		return nil, false, err
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			acls = append(acls, security.ACL{
				Resource: r.ResourceType, Name: r.ResourceName, Pattern: r.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, Permission: a.PermissionType,
			})
		}
	}
	return acls, true, s.sourceError(resp.ErrorCode, "Describe", "--cluster")
}

// localACLs translates an ACL of the source into ACLs for this cluster. A readable link with a filter or a prefix must
// not grant access to anything else. A wildcard or prefixed topic ACL therefore becomes one literal ACL for each
// matching mirror, and such a group ACL is omitted unless it is a DENY.
func (s *settings) localACLs(a security.ACL, mirrors []string) (local []security.ACL) {
	prefixed := a.Pattern == kmsg.ACLResourcePatternTypePrefixed
	switch {
	case s.sharesNames():
		return []security.ACL{a}
	case a.Resource == kmsg.ACLResourceTypeGroup && s.copies("groups"):
		if many := prefixed || a.MatchesAllNames(); many && a.Permission == kmsg.ACLPermissionTypeDeny || !many && s.groups.selects(a.Name) {
			return []security.ACL{a}
		}
	case a.Resource == kmsg.ACLResourceTypeTopic:
		for _, mirror := range mirrors {
			if name := s.sourceName(mirror); a.MatchesAllNames() || name == a.Name || prefixed && strings.HasPrefix(name, a.Name) {
				one := a
				one.Name, one.Pattern = mirror, kmsg.ACLResourcePatternTypeLiteral
				local = append(local, one)
			}
		}
	}
	return local
}

// readQuotas returns the quotas that the link copies.
func (s *source) readQuotas(ctx context.Context) (map[quota]float64, error) {
	if !s.copies("quotas") {
		return nil, nil
	}
	resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	quotas := map[quota]float64{}
	for _, entry := range resp.Entries {
		var e security.QuotaEntity
		parts, known := map[string]*security.QuotaName{"user": &e.User, "client-id": &e.ClientID, "ip": &e.IP}, true
		for _, p := range entry.Entity {
			if known = known && parts[p.Type] != nil; known {
				*parts[p.Type] = security.Named(textOf(p.Name))
			}
		}
		for _, v := range entry.Values {
			if kind, err := security.ValidateQuota(e, v.Key, v.Value); known && err == nil {
				quotas[quota{e, kind}] = v.Value
			}
		}
	}
	return quotas, s.sourceError(resp.ErrorCode, "DescribeConfigs", "--cluster")
}

// syncRules copies the source's ACLs, quotas and group configs, and removes those that the source has removed. Those
// that only ever existed in this cluster stay.
//
// controller.Link.Seen distinguishes the two kinds: it holds the hash of each rule that came from the source. A hash is
// stored before its rule is added, and is removed after its rule is removed, so a crash never leaves a copied rule that
// looks like a local one.
func (s *source) syncRules(ctx context.Context, planned []controller.MirrorTopic) error {
	before := s.following()
	acls, err := s.readACLs(ctx, planned)
	quotas, quotasErr := s.readQuotas(ctx) // these two failures must not delay ACLs
	configs, configsErr := s.groupReader().readGroupConfigs(ctx)
	l := s.following()
	if err != nil || l == nil || before == nil || l.Epoch != before.Epoch {
		return explainUnreadable(err, quotasErr)
	}
	var seen []int64
	for i := range acls {
		seen = append(seen, hashOfACL(&acls[i]))
	}
	for q := range quotas {
		seen = append(seen, q.hash())
	}
	if quotasErr != nil { // unreadable quotas do not count as removed
		seen = append(seen, s.copiedQuotas(l)...)
	}
	for group, set := range configs {
		for key := range set {
			seen = append(seen, hashOfGroupConfig(group, key))
		}
	}
	configHashes, _ := slices.BinarySearch(l.Seen, 0)
	knownConfigs := l.Seen[:configHashes]
	if configsErr != nil { // unreadable configs do not count as removed
		seen = append(seen, knownConfigs...)
	}
	seen = sortedSet(seen)
	gone := func(hash int64) bool {
		_, had := slices.BinarySearch(l.Seen, hash)
		_, has := slices.BinarySearch(seen, hash)
		return had && !has
	}
	if err := s.storeSeen(ctx, sortedSet(slices.Concat(seen, l.Seen))); err != nil {
		return err
	}
	if err := errors.Join(s.applyACLs(ctx, acls, gone), s.applyQuotas(ctx, quotas, gone)); err != nil {
		return err
	}
	if err = s.applyGroupConfigs(ctx, configs, gone); err != nil {
		seen = sortedSet(slices.Concat(seen, knownConfigs))
	}
	return errors.Join(explainUnreadable(nil, quotasErr), configsErr, err, s.storeSeen(ctx, seen))
}

// copiedQuotas returns the hashes of this cluster's quotas that came from the source.
func (s *source) copiedQuotas(l *controller.Link) (hashes []int64) {
	for e, limits := range s.Quorum.Image().Quotas().All() {
		for kind := range limits {
			hash := quota{e, kind}.hash()
			if _, copied := slices.BinarySearch(l.Seen, hash); copied {
				hashes = append(hashes, hash)
			}
		}
	}
	return hashes
}

// awaitACLs waits until the periodic syncRules, which starts whenever the link changes, has added the source's ACLs. A second writer
// could drop a hash from controller.Link.Seen.
func (s *source) awaitACLs(ctx context.Context, planned []controller.MirrorTopic) error {
	if s.following() == nil {
		return nil
	}
	missing, err := s.readACLs(ctx, planned)
	if err != nil {
		return wrapError("warning: the source's ACLs may not be copied yet", err)
	}
	return s.retry(ctx, settleTimeout, func() error {
		have := s.Quorum.Image().Rules()
		missing = slices.DeleteFunc(missing, func(a security.ACL) bool { return have.Has(&a) })
		if len(missing) > 0 {
			return fmt.Errorf("warning: %d ACLs of the source are not copied yet: check `link describe` before clients connect", len(missing))
		}
		return nil
	})
}

func sortedSet[T cmp.Ordered](values []T) []T {
	slices.Sort(values)
	return slices.Compact(values)
}

func (s *source) storeSeen(ctx context.Context, seen []int64) error {
	return s.retry(ctx, stateInterval, func() error {
		l := s.following()
		if l == nil || slices.Equal(l.Seen, seen) {
			return nil
		}
		c := controller.AlterLink{Link: *l}
		c.Link.Seen = seen
		return s.alter(ctx, c)
	})
}

// maxRulesPerCommand is the max number of ACLs or quotas in one controller command.
const maxRulesPerCommand = 1000

// applyACLs adds DENYs before ALLOWs. While this cluster rejects a DENY, no change may widen access to that type of resource: new ALLOWs
// wait, and so does the removal of DENYs.
func (s *source) applyACLs(ctx context.Context, acls []security.ACL, gone func(int64) bool) error {
	var errs []error
	have := s.Quorum.Image().Rules()
	denies := func(a *security.ACL) bool { return a.Permission == kmsg.ACLPermissionTypeDeny }
	lacksDeny := map[kmsg.ACLResourceType]bool{}
	for _, deny := range []bool{true, false} {
		missing := slices.DeleteFunc(slices.Clone(acls), func(a security.ACL) bool { return denies(&a) != deny || lacksDeny[a.Resource] || have.Has(&a) })
		for chunk := range slices.Chunk(missing, maxRulesPerCommand) {
			results, err := submit[[]controller.CreateACLResult](ctx, s.Service, controller.CreateACLs{ACLs: chunk})
			if err != nil {
				return err
			}
			for i, a := range results {
				name := chunk[i].String()
				if deny && a.Err != nil {
					lacksDeny[chunk[i].Resource] = true
					name += " (new ALLOWs wait for it)"
				}
				errs = append(errs, wrapError(name, a.Err))
			}
		}
	}
	var filters []security.Filter
	for a := range have.All() {
		if s.copies("acls") && gone(hashOfACL(a)) && (!denies(a) || !lacksDeny[a.Resource]) {
			filters = append(filters, security.Filter{
				Resource: a.Resource, Name: new(a.Name), Pattern: a.Pattern, Principal: new(a.Principal), Host: new(a.Host), Operation: a.Operation, Permission: a.Permission,
			})
		}
	}
	for chunk := range slices.Chunk(filters, maxRulesPerCommand) {
		_, err := s.Quorum.Submit(ctx, controller.DeleteACLs{Filters: chunk})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *source) applyQuotas(ctx context.Context, quotas map[quota]float64, gone func(int64) bool) error {
	have, changes := s.Quorum.Image().Quotas(), map[security.QuotaEntity][]controller.QuotaValue{}
	for q, value := range quotas {
		if have.Limit(q.kind, q.entity) != value {
			changes[q.entity] = append(changes[q.entity], controller.QuotaValue{Name: q.kind.String(), Value: value})
		}
	}
	for e, limits := range have.All() {
		for kind := range limits {
			if s.copies("quotas") && gone(quota{e, kind}.hash()) {
				changes[e] = append(changes[e], controller.QuotaValue{Name: kind.String(), Remove: true})
			}
		}
	}
	var entities []controller.AlterQuota
	for e, values := range changes {
		entities = append(entities, controller.AlterQuota{Entity: e, Changes: values})
	}
	var errs []error
	for chunk := range slices.Chunk(entities, maxRulesPerCommand) {
		results, err := submit[[]controller.AlterQuotasResult](ctx, s.Service, controller.AlterQuotas{Entities: chunk})
		errs = append(errs, err)
		for _, a := range results {
			errs = append(errs, wrapError(a.Entity.String(), a.Err))
		}
	}
	return errors.Join(errs...)
}
