package changes

import (
	"cmp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

func (l *List) acl(prefix string, code int16, a security.ACL) {
	a.Name = names(a.Name)
	a.Principal = names(a.Principal)
	l.add(names(a.Name, a.Principal), code, "%s%s", prefix, &a)
}

func (l *List) createACLs(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	for i, c := range req.Creations[:min(len(req.Creations), len(resp.Results))] {
		l.acl("", resp.Results[i].ErrorCode, security.ACL{
			Resource: c.ResourceType, Name: c.ResourceName, Pattern: c.ResourcePatternType,
			Principal: c.Principal, Host: c.Host, Operation: c.Operation, Permission: c.PermissionType,
		})
	}
}

// deleteACLs lists the ACLs that were deleted, and the filters that failed.
func (l *List) deleteACLs(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
	for i, f := range req.Filters[:min(len(req.Filters), len(resp.Results))] {
		result := resp.Results[i]
		for _, m := range result.MatchingACLs {
			l.acl("", m.ErrorCode, security.ACL{
				Resource: m.ResourceType, Name: m.ResourceName, Pattern: m.ResourcePatternType,
				Principal: m.Principal, Host: m.Host, Operation: m.Operation, Permission: m.PermissionType,
			})
		}
		if result.ErrorCode != 0 {
			l.acl("filter ", result.ErrorCode, security.ACL{
				Resource: f.ResourceType, Name: textOr(f.ResourceName, "<any>"), Pattern: f.ResourcePatternType,
				Principal: textOr(f.Principal, "<any>"), Host: textOr(f.Host, "<any>"), Operation: f.Operation, Permission: f.PermissionType,
			})
		}
	}
	if len(l.Changes) == 0 {
		l.add("", 0, "no ACL matched")
	}
}

// quotaEntity returns the names of a quota entity, without and with their types. The order is fixed, so that request
// and response entries can be matched.
func quotaEntity(parts map[string]*string) (resource, typed string) {
	var plain, withTypes []string
	for _, kind := range []string{"user", "client-id", "ip"} {
		if name, ok := parts[kind]; ok && name == nil {
			withTypes = append(withTypes, kind+"=<default>")
		} else if ok {
			plain = append(plain, *name)
			withTypes = append(withTypes, kind+"="+strconv.Quote(*name))
		}
	}
	return names(plain...), names(withTypes...)
}

func (l *List) alterClientQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	l.DryRun = req.ValidateOnly
	codes := outcomes[string]{}
	for _, e := range resp.Entries {
		parts := map[string]*string{}
		for _, p := range e.Entity {
			parts[p.Type] = p.Name
		}
		_, entity := quotaEntity(parts)
		codes.set(entity, e.ErrorCode)
	}
	for _, e := range req.Entries {
		parts := map[string]*string{}
		for _, p := range e.Entity {
			parts[p.Type] = p.Name
		}
		resource, entity := quotaEntity(parts)
		for _, op := range e.Ops {
			if op.Remove {
				l.add(resource, codes[entity], "DELETE %s %s", entity, op.Key)
			} else {
				l.add(resource, codes[entity], "SET %s %s=%s", entity, op.Key, strconv.FormatFloat(op.Value, 'f', -1, 64))
			}
		}
	}
}

func (l *List) alterUserSCRAMCredentials(req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) {
	codes := outcomes[string]{}
	for _, r := range resp.Results {
		codes.set(r.User, r.ErrorCode)
	}
	for _, d := range req.Deletions {
		l.add(d.Name, codes[d.Name], "DELETE %v", security.ScramMechanism(d.Mechanism))
	}
	for _, u := range req.Upsertions {
		l.add(u.Name, codes[u.Name], "SET %v iterations=%d", security.ScramMechanism(u.Mechanism), u.Iterations)
	}
}

func (l *List) createDelegationToken(req *kmsg.CreateDelegationTokenRequest, resp *kmsg.CreateDelegationTokenResponse) {
	l.add(resp.TokenID, resp.ErrorCode, "owner %q", names(resp.PrincipalType+":"+resp.PrincipalName))
	if resp.ErrorCode != 0 {
		return
	}
	l.tokenExpiry(resp.TokenID, 0, resp.ExpiryTimestamp)
	for _, r := range req.Renewers {
		l.add(resp.TokenID, 0, "renewer %q", names(r.PrincipalType+":"+r.PrincipalName))
	}
}

func (l *List) tokenExpiry(id string, code int16, millis int64) {
	if code != 0 {
		l.add(id, code, "")
		return
	}
	l.add(id, 0, "expires %s", time.UnixMilli(millis).UTC().Format(time.RFC3339))
}

func (l *List) updateFeatures(req *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse) {
	l.DryRun = req.ValidateOnly
	codes := outcomes[string]{}
	for _, r := range resp.Results {
		codes.set(r.Feature, r.ErrorCode)
	}
	for _, u := range req.FeatureUpdates {
		l.add(u.Feature, cmp.Or(resp.ErrorCode, codes[u.Feature]), "level=%d", u.MaxVersionLevel)
	}
}
