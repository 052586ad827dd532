package security

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unique"
)

// GroupType is the type of the principals by which ACLs and super.users name a group of users. No client authenticates as one.
const GroupType = "Group"

const groupPrefix = GroupType + ":"

// Limits on the groups of one user. A login beyond them is rejected, because a shortened list could escape a DENY.
const (
	MaxGroups      = 1024
	maxGroupsBytes = 60_000 // leaves room for the principal in the header of a forwarded connection
)

// Groups is an immutable set of group names from a token or a directory. It is one word, and equal sets compare equal. The zero value stands
// for a credential without a source of groups, and differs from an empty set.
type Groups struct{ set unique.Handle[groupSet] }

// groupSet has lists of sorted and escaped names, separated by commas.
type groupSet struct {
	members    string
	denyOnly   string // each name begins with denyOnlyMark
	incomplete bool
}

// Marks in the result of MarshalText. No escaped name begins with either. Release 0.7.0 skips the first as an empty name, and reads the
// second as part of a name that no ACL has. So it decides as it does for its own clients, and grants nothing more.
const (
	incompleteMark = ","
	denyOnlyMark   = "%!"
)

var (
	escapeGroup   = strings.NewReplacer("%", "%25", ",", "%2C", "\n", "%0A")
	unescapeGroup = strings.NewReplacer("%25", "%", "%2C", ",", "%0A", "\n")
)

// NewGroups returns the set of the names that are not empty.
func NewGroups(names ...string) (Groups, error) {
	text, count := joinGroups("", names)
	if count > MaxGroups || len(text) > maxGroupsBytes {
		return Groups{}, fmt.Errorf("the user has %d groups in %d bytes: the limits are %d and %d", count, len(text), MaxGroups, maxGroupsBytes)
	}
	return Groups{unique.Make(groupSet{members: text})}, nil
}

func joinGroups(mark string, names []string) (text string, count int) {
	escaped := make([]string, 0, len(names))
	for _, name := range names {
		if name != "" {
			escaped = append(escaped, mark+escapeGroup.Replace(name))
		}
	}
	slices.Sort(escaped)
	escaped = slices.Compact(escaped)
	return strings.Join(escaped, ","), len(escaped)
}

func (g Groups) value() groupSet {
	if !g.Known() {
		return groupSet{}
	}
	return g.set.Value()
}

// WithDenyOnly returns the set with further groups, of which only the DENY ACLs apply. Beyond the limits, the set is incomplete instead.
func (g Groups) WithDenyOnly(names ...string) Groups {
	set := g.value()
	text, count := joinGroups(denyOnlyMark, names)
	if strings.Count(set.members, ",")+1+count > MaxGroups || len(set.members)+1+len(text) > maxGroupsBytes {
		return g.WithIncomplete(count > 0 || set.incomplete)
	}
	set.denyOnly = text
	return Groups{unique.Make(set)}
}

// WithIncomplete returns the set with another value of Incomplete.
func (g Groups) WithIncomplete(incomplete bool) Groups {
	set := g.value()
	set.incomplete = incomplete
	return Groups{unique.Make(set)}
}

// Incomplete reports whether the user may be in further groups, which could not be determined. The DENY ACLs of all groups then apply.
func (g Groups) Incomplete() bool { return g.value().incomplete }

// Known reports whether the credential has a source of groups.
func (g Groups) Known() bool { return g != Groups{} }

// String returns the sorted names of All, separated by commas. Commas, percent signs and line feeds in a name are percent-encoded.
func (g Groups) String() string { return g.value().members }

// MarshalText returns String, with marks for WithDenyOnly and Incomplete. Use the JSON option omitzero to preserve the zero value.
func (g Groups) MarshalText() ([]byte, error) { return []byte(g.encode()), nil }

func (g Groups) encode() string {
	set := g.value()
	text := set.members
	if set.denyOnly != "" {
		text = strings.TrimPrefix(text+","+set.denyOnly, ",")
	}
	if set.incomplete {
		text = incompleteMark + text
	}
	return text
}

// UnmarshalText reads the result of MarshalText.
func (g *Groups) UnmarshalText(text []byte) error {
	rest, incomplete := strings.CutPrefix(string(text), incompleteMark)
	members, denyOnly, _ := strings.Cut(rest, denyOnlyMark)
	groups, err := NewGroups(slices.Collect(groupNames(members))...)
	if err != nil {
		return err
	}
	*g = groups.WithIncomplete(incomplete).WithDenyOnly(slices.Collect(groupNames(denyOnly))...)
	return nil
}

// All iterates over the names of the groups that the user is known to be a member of.
func (g Groups) All() iter.Seq[string] { return groupNames(g.String()) }

func groupNames(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range strings.SplitSeq(text, ",") {
			if strings.IndexByte(name, '%') >= 0 {
				name = unescapeGroup.Replace(strings.TrimPrefix(name, denyOnlyMark))
			}
			if name != "" && !yield(name) {
				return
			}
		}
	}
}

// aclNames iterates over the names whose ACLs apply. Group:* stands for the members of any group.
func (g Groups) aclNames(yield func(string) bool) {
	if g.String() != "" && yield(allNames) {
		g.All()(yield)
	}
}

// denyOnlyNames iterates over the names of WithDenyOnly, and over the ancestors of paths. Keycloak lists a member of /a/b only with that
// name, although it is a member of /a too. A path may follow an issuer's label, as in partner//a/b.
func (g Groups) denyOnlyNames(yield func(string) bool) {
	for name := range groupNames(g.value().denyOnly) {
		if !yield(name) {
			return
		}
	}
	for name := range g.All() {
		label, rest, _ := strings.Cut(name, "/")
		if label != "" && (!strings.HasPrefix(rest, "/") || strings.HasSuffix(label, ":")) { // not a path, or a URL
			continue
		}
		for end := len(label) + 2; end < len(name); end++ {
			if name[end] == '/' && !yield(name[:end]) {
				return
			}
		}
	}
}
