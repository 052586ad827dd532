package security

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member must be treated as if the ACLs of its groups were its own, and the DENY ACLs of the groups that it may be in,
// while groups come and go and their numbers are reused.
func TestGroupACLsMatchTheModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	alice := User("alice")
	rules := &Rules{}
	var acls []ACL
	for step := range 3000 {
		if shrinking := step/500%2 == 1; len(acls) > 0 && shrinking != (r.IntN(4) == 0) {
			i := r.IntN(len(acls))
			rules = rules.Without(&acls[i])
			acls = slices.Delete(acls, i, i+1)
		} else {
			a := randomACL(r)
			if r.IntN(10) > 0 {
				a.Principal = fmt.Sprint("Group:g,", r.IntN(200))
			} else if r.IntN(4) == 0 {
				a.Principal = "Group:*"
			}
			if !rules.Has(&a) {
				rules = rules.With(&a)
				acls = append(acls, a)
			}
		}
		names := make([]string, r.IntN(4)*30)
		for i := range names {
			names[i] = fmt.Sprint("g,", r.IntN(200))
		}
		denyOnly := make([]string, r.IntN(2)*30)
		for i := range denyOnly {
			denyOnly[i] = fmt.Sprint("g,", r.IntN(200))
		}
		incomplete := r.IntN(5) == 0
		model := map[ACL]bool{}
		for _, a := range acls {
			name, ok := strings.CutPrefix(a.Principal, "Group:")
			denies := a.Permission == kmsg.ACLPermissionTypeDeny && (incomplete || slices.Contains(denyOnly, name))
			if ok && (denies || slices.Contains(names, name) || name == "*" && len(names) > 0) {
				a.Principal = alice.String()
			}
			model[a] = true
		}
		groups, _ := NewGroups(names...)
		groups = groups.WithDenyOnly(denyOnly...).WithIncomplete(incomplete)
		z := &Authorizer{AllowIfNoACL: step%2 == 0}
		s := z.SubjectWithGroups(rules, alice, groups)
		q := randomACL(r)
		from := pick(r, someClients)
		want := slowlyAllows(model, z, alice, from, q.Operation, q.Resource, q.Name)
		deciding := s.Deciding(from, q.Operation, q.Resource, q.Name)
		if s.Allows(from, q.Operation, q.Resource, q.Name) != want || deciding != nil && (deciding.Permission == kmsg.ACLPermissionTypeAllow) != want {
			t.Fatalf("step %d: %v, decided by %v: want %v", step, &q, deciding, want)
		}
		if s.AllowsAny(from, q.Operation, q.Resource) != slowlyAllowsAny(model, z, alice, from, q.Operation, q.Resource) {
			t.Fatalf("step %d: AllowsAny differs for %v", step, &q)
		}
	}
}

func TestSuperUserByGroup(t *testing.T) {
	z := &Authorizer{SuperUsers: map[Principal]bool{{GroupType, "ops"}: true, User("admin"): true}}
	for name, want := range map[string]bool{"ops": true, "admin": false, "dev,ops": false} {
		groups, _ := NewGroups(name)
		if got := z.SubjectWithGroups(&Rules{}, User("ops"), groups).SuperUser(); got != want {
			t.Errorf("member of %q: %v", name, got)
		}
	}
}

func TestForwardedClientKeepsItsGroups(t *testing.T) {
	for _, names := range [][]string{nil, {"%2C", "a\nUser:admin 127.0.0.1", "cn=a,ou=b"}} {
		groups, _ := NewGroups(names...)
		sent := Client{Principal: User("a b\nc"), Address: netip.IPv6Loopback(), Groups: groups}
		got, err := ParseClient(sent.String())
		if err != nil || got != sent || !slices.Equal(slices.Collect(got.Groups.All()), names) {
			t.Errorf("%q became %q, %v", sent, got, err)
		}
		if older, _ := ParsePrincipal(sent.String()); older.Type == UserType {
			t.Errorf("a release without groups would serve %q", sent)
		}
	}
	if _, err := NewGroups(strings.Repeat("x", maxGroupsBytes+1)); err == nil {
		t.Error("groups beyond the limit are accepted")
	}
}

func TestForwardedClientKeepsItsDenials(t *testing.T) {
	none, _ := NewGroups()
	some, _ := NewGroups("%!a", "b")
	parents := some.WithDenyOnly("%!c", "d,e")
	for groups, older := range map[Groups][]string{ // the names that release 0.7.0 reads
		none.WithIncomplete(true):    nil,
		some.WithIncomplete(true):    {"%!a", "b"},
		parents:                      {"%!a", "b", "%!%!c", "%!d,e"},
		parents.WithIncomplete(true): {"%!a", "b", "%!%!c", "%!d,e"},
	} {
		sent := Client{Principal: User("a"), Address: netip.IPv6Loopback(), Groups: groups}
		got, err := ParseClient(sent.String())
		if err != nil || got != sent {
			t.Errorf("%q became %q, %v", sent, got, err)
		}
		text, _ := groups.MarshalText()
		names := strings.FieldsFunc(string(text), func(r rune) bool { return r == ',' })
		for i := range names {
			names[i] = unescapeGroup.Replace(names[i])
		}
		if !slices.Equal(names, older) {
			t.Errorf("release 0.7.0 would read %q as %q, want %q", text, names, older)
		}
	}
	if !some.WithDenyOnly(strings.Repeat("x", maxGroupsBytes)).Incomplete() {
		t.Error("groups beyond the limit are dropped")
	}
}

func TestAncestorsOfGroupPaths(t *testing.T) {
	for name, want := range map[string][]string{
		"/a/b/c": {"/a", "/a/b"}, "partner//a/b": {"partner//a"}, "/a": nil, "/": nil, "a": nil, "partner/a/b": nil, "https://example.com/a/b": nil,
	} {
		groups, _ := NewGroups(name)
		if got := slices.Collect(groups.denyOnlyNames); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
