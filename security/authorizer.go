package security

import (
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Authorizer decides as Kafka's StandardAuthorizer does. It has what the configuration says; the ACLs come with each Subject.
type Authorizer struct {
	SuperUsers   map[Principal]bool // may do everything (super.users)
	AllowIfNoACL bool               // what no ACL of anybody names is free for all (allow.everyone.if.no.acl.found)
}

// Subject is what one principal may do under one state of the rules. A connection keeps it until the rules change. It is immutable.
type Subject struct {
	rules        *Rules
	own          *principalRules
	everybody    *principalRules // the ACLs for User:*
	groups       Groups
	membership   *membership // nil if no group's ACLs apply
	superUser    bool
	allowIfNoACL bool
}

var noRules principalRules

// Subject looks up what the rules say about a principal.
func (a *Authorizer) Subject(rules *Rules, who Principal) *Subject {
	s := &Subject{rules: rules, own: &noRules, everybody: &noRules, superUser: a.SuperUsers[who], allowIfNoACL: a.AllowIfNoACL}
	if p := rules.principals.get(who.String()); p != nil {
		s.own = p
	}
	if p := rules.principals.get(everybody); p != nil {
		s.everybody = p
	}
	return s
}

// SubjectWithGroups is Subject for a member of groups. Their ACLs and their entries in super.users apply like the principal's own.
// So do the DENY ACLs of the parents of a group that is named by its path; see also Groups.WithDenyOnly and Groups.Incomplete.
func (a *Authorizer) SubjectWithGroups(rules *Rules, who Principal, groups Groups) *Subject {
	s := a.Subject(rules, who)
	if !groups.Known() {
		return s
	}
	s.groups = groups
	s.membership = rules.groups.membership(groups)
	for super, listed := range a.SuperUsers {
		if listed && super.Type == GroupType {
			for name := range groups.All() {
				s.superUser = s.superUser || name == super.Name
			}
		}
	}
	return s
}

// eachPrincipal visits the ACLs of the principal, of User:* and of each group. denyOnly says that the group's ALLOW ACLs do not apply.
func (s *Subject) eachPrincipal(visit func(p *principalRules, denyOnly bool)) {
	visit(s.own, false)
	visit(s.everybody, false)
	for name := range s.groups.aclNames {
		if p := s.rules.principals.get(groupPrefix + name); p != nil {
			visit(p, false)
		}
	}
	for name := range s.groups.denyOnlyNames {
		if p := s.rules.principals.get(groupPrefix + name); p != nil {
			visit(p, true)
		}
	}
	if s.groups.Incomplete() {
		subtree(&s.rules.principals, groupPrefix).all(func(p *principalRules) bool {
			visit(p, true)
			return true
		})
	}
}

// Rules returns the rules that the subject was looked up in. Other rules need another subject.
func (s *Subject) Rules() *Rules { return s.rules }

// SuperUser tells whether the principal may do everything.
func (s *Subject) SuperUser() bool { return s.superUser }

// Allows decides whether the principal, connected from an address, may do an operation on a resource. It allocates nothing. From the
// first that applies: superusers may; what a DENY matches is refused; what an ALLOW matches is allowed; what has no ACL at all is
// allowed if the configuration says so; everything else is refused. Not as Kafka: an ACL for all names holds for those that begin with *, too.
func (s *Subject) Allows(client netip.Addr, operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool {
	if s.superUser {
		return true
	}
	var e effect
	add := func(g *grants) { e.add(g.at(client)) }
	s.own.find(on, name, add)
	s.everybody.find(on, name, add)
	if s.membership != nil {
		s.rules.groups.grants.find(on, name, func(g *[]groupGrant) { e.addGroups(*g, s.membership, client) })
	}
	bit := uint32(1) << operation
	if (e.allowed|e.denied)&bit != 0 {
		return e.denied&bit == 0
	}
	return s.allowIfNoACL && !s.rules.names(on, name)
}

// names tells whether there is an ACL for a resource, whomever it is about.
func (r *Rules) names(on kmsg.ACLResourceType, name string) bool {
	found := false
	r.named.find(on, name, func(*int) { found = true })
	return found
}

// Deciding returns the ACL because of which Allows answers as it does; nil if there is none. It is for logs, and slower.
func (s *Subject) Deciding(client netip.Addr, operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) *ACL {
	if s.superUser {
		return nil
	}
	var allow, deny *ACL
	look := func(g *grants, denyOnly bool) {
		for _, a := range g.acls {
			e := newGrants([]*ACL{a}).at(client)
			switch bit := uint32(1) << operation; {
			case e.denied&bit != 0 && deny == nil:
				deny = a
			case e.allowed&bit != 0 && allow == nil && !denyOnly:
				allow = a
			}
		}
	}
	s.eachPrincipal(func(p *principalRules, denyOnly bool) {
		p.find(on, name, func(g *grants) { look(g, denyOnly) })
	})
	if deny != nil {
		return deny
	}
	return allow
}

// AllowsAny decides whether the principal may do an operation on at least one resource of a type, which need not exist (KIP-679). As in
// Kafka, only ACLs for the operation itself or for ALL count, not those that imply it, and an ALLOW for all names outweighs a DENY for
// some.
func (s *Subject) AllowsAny(client netip.Addr, operation kmsg.ACLOperation, on kmsg.ACLResourceType) bool {
	if s.Allows(client, operation, on, "hardcode") { // the name that Kafka asks for
		return true
	}
	var allowed []*ACL
	denied := map[patternName]bool{}
	collect := func(a *ACL, denyOnly bool) bool {
		if a.Resource != on || a.Operation != operation && a.Operation != kmsg.ACLOperationAll || newGrants([]*ACL{a}).at(client) == (effect{}) {
			return true
		}
		if a.Permission != kmsg.ACLPermissionTypeAllow {
			denied[patternName{a.Pattern, a.Name}] = true
		} else if !denyOnly {
			allowed = append(allowed, a)
		}
		return true
	}
	s.eachPrincipal(func(p *principalRules, denyOnly bool) {
		eachACL(p, func(a *ACL) bool { return collect(a, denyOnly) })
	})
	if denied[patternName{kmsg.ACLResourcePatternTypeLiteral, allNames}] {
		return false
	}
	for _, a := range allowed {
		if a.MatchesAllNames() || !dominated(a, denied) {
			return true
		}
	}
	return false
}

type patternName struct {
	pattern kmsg.ACLResourcePatternType
	name    string
}

// dominated tells whether all that an ACL allows is denied.
func dominated(a *ACL, denied map[patternName]bool) bool {
	if a.Pattern == kmsg.ACLResourcePatternTypeLiteral && denied[patternName{a.Pattern, a.Name}] {
		return true
	}
	for end := range len(a.Name) {
		if denied[patternName{kmsg.ACLResourcePatternTypePrefixed, a.Name[:end+1]}] {
			return true
		}
	}
	return false
}
