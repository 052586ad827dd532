package ldap

// A search omits the entries that its account may not read, and reports no error. The checks in this file find the groups that a lookup has
// missed, or the signs of them, so that their DENY ACLs still apply. They never reject a login or add a right.

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/streambus/streambus/security"
)

// InChainRule is Active Directory's matching rule for nested membership. The server evaluates it for every group below the search base.
const InChainRule = ":1.2.840.113556.1.4.1941:"

// memberOf lists a user's groups in Active Directory, and in OpenLDAP with the overlay of that name.
const memberOf = "memberOf"

// placeholderTerm matches the terms of a filter that depend on the user, and captures their attribute.
var placeholderTerm = regexp.MustCompile(`\(([\w.;-]+)[^()]*\{(?:dn|user)\}[^()]*\)`)

// completeForDeny adds the ancestors that the lookup direct omits, and marks the groups as incomplete if others are hidden. found are the
// entries of groups.
func (s *Servers) completeForDeny(c *goldap.Conn, user string, entry *goldap.Entry, found []*goldap.Entry, groups security.Groups) (security.Groups, error) {
	if s.GroupLookup == DirectGroups && strings.Contains(s.Groups.Filter, "{dn}") && !strings.Contains(s.Groups.Filter, InChainRule) {
		ancestors, searchErr := s.ancestors(c, user, found)
		names, nameErr := s.groupNames(user, ancestors)
		switch err := errors.Join(searchErr, nameErr); {
		case errors.Is(err, ErrRejected): // there are too many, or one has no name
			return groups.WithIncomplete(true), nil
		case err != nil:
			return security.Groups{}, err
		}
		groups = groups.WithDenyOnly(names...)
		found = slices.Concat(found, ancestors)
	}
	if s.lacksListedGroup(entry, found) {
		return groups.WithIncomplete(true), nil
	}
	if len(found) > 0 {
		return groups, nil
	}
	readable, err := s.canReadMembers(c)
	return groups.WithIncomplete(!readable), err
}

// lacksListedGroup reports whether the user's memberOf has a group below the search base that was not found. Only the default filter must
// find them all: others select some groups, and tokenGroups has no distribution groups.
func (s *Servers) lacksListedGroup(user *goldap.Entry, found []*goldap.Entry) bool {
	base, err := goldap.ParseDN(s.Groups.Base)
	if err != nil || s.GroupLookup == TokenGroups || !strings.EqualFold(s.Groups.Filter, "(member={dn})") {
		return false
	}
	seen := map[string]bool{}
	for _, group := range found {
		if dn, err := goldap.ParseDN(group.DN); err == nil {
			seen[strings.ToLower(dn.String())] = true
		}
	}
	return slices.ContainsFunc(user.GetEqualFoldAttributeValues(memberOf), func(listed string) bool {
		dn, err := goldap.ParseDN(listed)
		return err == nil && base.AncestorOfFold(dn) && !seen[strings.ToLower(dn.String())]
	})
}

// canReadMembers reports whether the lookup can find a group for any user. If not, an empty result says nothing about one.
func (s *Servers) canReadMembers(c *goldap.Conn) (bool, error) {
	filter := placeholderTerm.ReplaceAllString(s.Groups.Filter, "($1=*)")
	if s.GroupLookup == TokenGroups {
		filter = "(&(objectClass=group)(objectSid=*))"
	}
	entries, err := s.Groups.run(c, filter, 1)
	if errors.Is(err, ErrRejected) { // there are more
		return true, nil
	}
	return len(entries) > 0, err
}
