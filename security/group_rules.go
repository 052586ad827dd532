package security

import (
	"iter"
	"math/big"
	"math/bits"
	"net/netip"
	"slices"
)

// groupRules index the ACLs of all groups by resource, so that a decision searches one tree however many groups the user has. Each group
// with an ACL has a number, and sets of groups are bit fields. Merging each user's ACLs into a tree would be as fast, but would cost memory
// for each user, and time after each change of an ACL. Like Rules, they are immutable.
type groupRules struct {
	numbers node[int] // by name
	used    big.Int   // the set of those numbers
	grants  resourceTypes[[]groupGrant]
}

// groupGrant stands for ACLs that differ only in their group. Each ACL is exactly one bit of one grant.
type groupGrant struct {
	word   int      // the index of groups in a set
	groups big.Word // never 0
	effect effect
	host   string
	hosts  hostRange // host, parsed
}

// toggled returns the rules with an ACL that they lack, or without one that they have. last says that the group then has no ACL left.
func (r *groupRules) toggled(group string, a *ACL, last bool) *groupRules {
	if r == nil {
		r = &groupRules{}
	}
	next := &groupRules{numbers: r.numbers}
	next.used.Set(&r.used)
	number := r.numbers.get(group)
	if number == nil {
		number = new(r.unusedNumber())
		next.used.SetBit(&next.used, *number, 1)
		next.numbers = *withNode(&r.numbers, group, func(n *node[int]) { n.literal = number })
	} else if last {
		next.used.SetBit(&next.used, *number, 0)
		next.numbers = *withNode(&r.numbers, group, func(n *node[int]) { n.literal = nil })
	}
	next.grants = *withPattern(&r.grants, a, func(old *[]groupGrant) *[]groupGrant { return toggleGrant(old, *number, a) })
	return next
}

func (r *groupRules) unusedNumber() int {
	for i, word := range r.used.Bits() {
		if ^word != 0 {
			return i*bits.UintSize + bits.TrailingZeros(uint(^word))
		}
	}
	return r.used.BitLen()
}

func toggleGrant(old *[]groupGrant, number int, a *ACL) *[]groupGrant {
	var list []groupGrant
	if old != nil {
		list = slices.Clone(*old)
	}
	grant := groupGrant{word: number / bits.UintSize, effect: effectOf(a), host: a.Host}
	i := slices.IndexFunc(list, func(g groupGrant) bool {
		return g.word == grant.word && g.effect == grant.effect && g.host == grant.host
	})
	if i < 0 {
		grant.hosts, _ = parseHost(a.Host)
		i = len(list)
		list = append(list, grant)
	}
	list[i].groups ^= 1 << (number % bits.UintSize)
	if list[i].groups == 0 {
		list = slices.Delete(list, i, i+1)
	}
	if len(list) == 0 {
		return nil
	}
	return &list
}

// membership has the sets of groups whose ALLOW ACLs and whose DENY ACLs apply to a user. The latter includes the former.
type membership struct{ allow, deny []big.Word }

// membership returns nil if no group's ACLs apply.
func (r *groupRules) membership(groups Groups) *membership {
	if r == nil {
		return nil
	}
	m := &membership{allow: make([]big.Word, len(r.used.Bits()))}
	r.insert(m.allow, groups.aclNames)
	if groups.Incomplete() {
		m.deny = r.used.Bits()
	} else {
		m.deny = slices.Clone(m.allow)
		r.insert(m.deny, groups.denyOnlyNames)
	}
	if !slices.ContainsFunc(m.deny, func(word big.Word) bool { return word != 0 }) {
		return nil
	}
	return m
}

// insert adds the named groups that have ACLs to a set.
func (r *groupRules) insert(set []big.Word, names iter.Seq[string]) {
	for name := range names {
		if number := r.numbers.get(name); number != nil {
			set[*number/bits.UintSize] |= 1 << (*number % bits.UintSize)
		}
	}
}

func (e *effect) addGroups(grants []groupGrant, m *membership, client netip.Addr) {
	for i := range grants {
		g := &grants[i]
		set := m.allow
		if g.effect.denied != 0 {
			set = m.deny
		}
		if g.groups&set[g.word] != 0 && (g.host == everyHost || g.hosts.contains(client)) {
			e.add(g.effect)
		}
	}
}
