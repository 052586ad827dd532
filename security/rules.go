package security

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Rules are all ACLs of a cluster, indexed by principal and resource type. They are immutable: With and Without return new Rules, which
// share with the old ones what has not changed. So a request that keeps one pointer is judged by one state of the rules. The zero value
// has no ACL.
type Rules struct {
	principals node[principalRules] // by the ACLs' principal, "User:alice"
	named      resourceTypes[int]   // how many ACLs there are for a pattern, of whatever principal
	groups     *groupRules          // a second index of the ACLs for groups; nil if there has been none
	count      int
}

// resourceTypes has something for each pattern of resource names, by the type of the resource.
type resourceTypes[V any] [lastResource + 1]struct {
	all   *V       // for the literal name "*"
	names *node[V] // nil if there is none
}

// principalRules are the ACLs of one principal.
type principalRules = resourceTypes[grants]

// grants is what the ACLs of one principal say about one pattern.
type grants struct {
	everywhere effect // of those for every host
	hosts      []hostEffect
	acls       []*ACL
}

type hostEffect struct {
	host hostRange
	effect
}

// effect is what some ACLs allow and deny, as bit fields of Kafka's operation codes.
type effect struct{ allowed, denied uint32 }

// Highest values that Kafka knows.
const (
	lastResource  = kmsg.ACLResourceTypeUser
	lastOperation = twoPhaseCommit

	// twoPhaseCommit is the right to transactions without a timeout (KIP-939).
	twoPhaseCommit kmsg.ACLOperation = 15
)

// effectOf returns what one ACL does for clients at its host. An ALLOW of some operations implies another one, a DENY never does.
func effectOf(a *ACL) effect {
	bits := uint32(1) << a.Operation
	if a.Operation == kmsg.ACLOperationAll {
		bits = ^uint32(0)
	}
	if a.Permission != kmsg.ACLPermissionTypeAllow {
		return effect{denied: bits}
	}
	switch a.Operation {
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		bits |= 1 << kmsg.ACLOperationDescribe
	case kmsg.ACLOperationAlterConfigs:
		bits |= 1 << kmsg.ACLOperationDescribeConfigs
	}
	return effect{allowed: bits}
}

func (e *effect) add(more effect) {
	e.allowed |= more.allowed
	e.denied |= more.denied
}

func newGrants(acls []*ACL) *grants {
	if len(acls) == 0 {
		return nil
	}
	g := &grants{acls: acls}
	for _, a := range acls {
		if a.Host == everyHost {
			g.everywhere.add(effectOf(a))
			continue
		}
		host, _ := parseHost(a.Host)
		i := slices.IndexFunc(g.hosts, func(h hostEffect) bool { return h.host == host })
		if i < 0 {
			i, g.hosts = len(g.hosts), append(g.hosts, hostEffect{host: host})
		}
		g.hosts[i].add(effectOf(a))
	}
	return g
}

// at is the effect on a client with an address.
func (g *grants) at(client netip.Addr) effect {
	e := g.everywhere
	for i := range g.hosts {
		if g.hosts[i].host.contains(client) {
			e.add(g.hosts[i].effect)
		}
	}
	return e
}

// find calls visit with what there is for each pattern that matches a resource's name.
func (t *resourceTypes[V]) find(on kmsg.ACLResourceType, name string, visit func(*V)) {
	if on < 0 || int(on) >= len(t) {
		return
	}
	if all := t[on].all; all != nil {
		visit(all)
	}
	for n, rest := t[on].names, name; n != nil; n, rest = n.next(rest) {
		if n.prefixed != nil {
			visit(n.prefixed)
		}
		if rest == "" && n.literal != nil {
			visit(n.literal)
		}
	}
}

// withPattern returns a copy in which change was applied to what there is for the pattern of an ACL. Nil stands for nothing.
func withPattern[V any](t *resourceTypes[V], a *ACL, change func(*V) *V) *resourceTypes[V] {
	next := *t
	of := &next[a.Resource]
	if a.MatchesAllNames() {
		of.all = change(of.all)
		return &next
	}
	of.names = withNode(of.names, a.Name, func(n *node[V]) {
		if a.Pattern == kmsg.ACLResourcePatternTypePrefixed {
			n.prefixed = change(n.prefixed)
		} else {
			n.literal = change(n.literal)
		}
	})
	if len(of.names.children) == 0 {
		of.names = nil
	}
	return &next
}

// With returns the rules with one more ACL, which is valid and must not change any more. Nothing changes if it is there.
func (r *Rules) With(a *ACL) *Rules {
	if r.Has(a) {
		return r
	}
	return r.changed(a, 1, func(acls []*ACL) []*ACL { return append(slices.Clip(acls), a) })
}

// Without returns the rules without an ACL that equals a.
func (r *Rules) Without(a *ACL) *Rules {
	if !r.Has(a) {
		return r
	}
	return r.changed(a, -1, func(acls []*ACL) []*ACL {
		return slices.DeleteFunc(slices.Clone(acls), func(other *ACL) bool { return *other == *a })
	})
}

func (r *Rules) changed(a *ACL, by int, change func([]*ACL) []*ACL) *Rules {
	next := &Rules{count: r.count + by, groups: r.groups}
	next.named = *withPattern(&r.named, a, func(n *int) *int {
		sum := by
		if n != nil {
			sum += *n
		}
		if sum == 0 {
			return nil
		}
		return &sum
	})
	next.principals = *withNode(&r.principals, a.Principal, func(n *node[principalRules]) {
		p := n.literal
		if p == nil {
			p = &principalRules{}
		}
		p = withPattern(p, a, func(g *grants) *grants {
			if g == nil {
				g = &grants{}
			}
			return newGrants(change(g.acls))
		})
		n.literal = p
		if p.empty() {
			n.literal = nil
		}
	})
	if group, ok := strings.CutPrefix(a.Principal, groupPrefix); ok {
		next.groups = r.groups.toggled(group, a, next.principals.get(a.Principal) == nil)
	}
	return next
}

func (t *resourceTypes[V]) empty() bool {
	for i := range t {
		if t[i].all != nil || t[i].names != nil {
			return false
		}
	}
	return true
}

// Has tells whether there is an ACL that equals a.
func (r *Rules) Has(a *ACL) bool {
	found := false
	if p := r.principals.get(a.Principal); p != nil {
		p.find(a.Resource, a.Name, func(g *grants) {
			found = found || slices.ContainsFunc(g.acls, func(other *ACL) bool { return *other == *a })
		})
	}
	return found
}

// Len is the number of ACLs.
func (r *Rules) Len() int { return r.count }

// All iterates over the ACLs: by principal, resource type and name.
func (r *Rules) All() iter.Seq[*ACL] {
	return func(yield func(*ACL) bool) {
		r.principals.all(func(p *principalRules) bool { return eachACL(p, yield) })
	}
}

// Matching iterates over the ACLs that a filter selects.
func (r *Rules) Matching(f *Filter) iter.Seq[*ACL] {
	return func(yield func(*ACL) bool) {
		selected := func(a *ACL) bool { return !f.Matches(a) || yield(a) }
		if f.Principal == nil {
			r.principals.all(func(p *principalRules) bool { return eachACL(p, selected) })
		} else if p := r.principals.get(*f.Principal); p != nil {
			eachACL(p, selected)
		}
	}
}

// eachACL calls yield with each ACL of a principal, until it returns false.
func eachACL(p *principalRules, yield func(*ACL) bool) bool {
	each := func(g *grants) bool {
		for i := 0; g != nil && i < len(g.acls); i++ {
			if !yield(g.acls[i]) {
				return false
			}
		}
		return true
	}
	for i := range p {
		if !each(p[i].all) || !p[i].names.all(each) {
			return false
		}
	}
	return true
}
