package ldap

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/streambus/streambus/security"
)

// GroupLookup is a value of sasl.ldap.group.lookup.
type GroupLookup string

// Ways to find a user's groups.
const (
	DirectGroups GroupLookup = "direct"
	NestedGroups GroupLookup = "nested"
	TokenGroups  GroupLookup = "tokenGroups"
)

// maxAlternatives limits the terms of one filter. It keeps the result of a search for SIDs below Active Directory's page size of 1,000.
const maxAlternatives = 100

// findGroups returns a user's groups. It searches as the service account, because a user may be unable to see a group
// that a DENY ACL names.
func (s *Servers) findGroups(c *goldap.Conn, user string, entry *goldap.Entry) (security.Groups, error) {
	if s.Groups.Base == "" {
		return security.NewGroups()
	}
	if err := s.bindForSearch(c); err != nil {
		return security.Groups{}, err
	}
	members, err := s.groupEntries(c, user, entry.DN)
	if err != nil {
		return security.Groups{}, err
	}
	names, err := s.groupNames(user, members)
	if err != nil {
		return security.Groups{}, err
	}
	groups, err := security.NewGroups(names...)
	if err != nil {
		return security.Groups{}, rejected(user, err.Error())
	}
	return s.completeForDeny(c, user, entry, members, groups)
}

func (s *Servers) groupNames(user string, groups []*goldap.Entry) (names []string, err error) {
	for _, entry := range groups {
		values := entry.GetEqualFoldAttributeValues(s.Groups.NameAttribute)
		if len(values) == 0 {
			return nil, rejected(user, "group "+entry.DN+" has no readable "+s.Groups.NameAttribute)
		}
		names = append(names, values...)
	}
	return names, nil
}

func (s *Servers) groupEntries(c *goldap.Conn, user, dn string) ([]*goldap.Entry, error) {
	if s.GroupLookup == TokenGroups {
		return s.tokenGroups(c, dn)
	}
	direct, err := s.Groups.run(c, s.Groups.filter(user, dn), security.MaxGroups+1)
	if err != nil || s.GroupLookup != NestedGroups {
		return direct, err
	}
	ancestors, err := s.ancestors(c, user, direct)
	return append(direct, ancestors...), err
}

// ancestors applies the group filter to groups, and then to the new groups of each level, until it finds none. So cycles end.
func (s *Servers) ancestors(c *goldap.Conn, user string, groups []*goldap.Entry) (all []*goldap.Entry, err error) {
	seen := map[string]bool{}
	var filters []string
	for _, entry := range groups {
		seen[entry.DN] = true
		filters = append(filters, s.Groups.filter(user, entry.DN))
	}
	for len(filters) > 0 {
		entries, err := s.groupsMatchingAny(c, filters)
		if err != nil {
			return nil, err
		}
		filters = nil
		for _, entry := range entries {
			if !seen[entry.DN] {
				seen[entry.DN] = true
				all = append(all, entry)
				filters = append(filters, s.Groups.filter(user, entry.DN))
			}
		}
		if len(seen) > security.MaxGroups {
			return nil, rejected(user, fmt.Sprintf("the user has more than %d groups", security.MaxGroups))
		}
	}
	return all, nil
}

// errNoTokenGroups is not an empty set: every user of Active Directory has a primary group, so the attribute is hidden or unsupported.
var errNoTokenGroups = errors.New("the user's tokenGroups cannot be read: the server must be Active Directory, " +
	"and sasl.ldap.bind.dn a member of its Windows Authorization Access Group")

// tokenGroups reads the SIDs of all of a user's security groups, which the domain controller computes from its links, and returns the
// groups with those SIDs below the search base. Unlike the in-chain filter, its cost does not grow with the number of other groups.
func (s *Servers) tokenGroups(c *goldap.Conn, dn string) ([]*goldap.Entry, error) {
	entry, err := read(c, dn, string(TokenGroups))
	if err != nil {
		return nil, fmt.Errorf("read tokenGroups: %w", err)
	}
	if entry == nil {
		return nil, errNoTokenGroups
	}
	var filters []string
	for _, sid := range entry.GetEqualFoldRawAttributeValues(string(TokenGroups)) {
		filters = append(filters, "(objectSid="+goldap.EscapeFilter(string(sid))+")")
	}
	if len(filters) == 0 {
		return nil, errNoTokenGroups
	}
	return s.groupsMatchingAny(c, filters)
}

func (s *Servers) groupsMatchingAny(c *goldap.Conn, filters []string) (all []*goldap.Entry, err error) {
	for some := range slices.Chunk(filters, maxAlternatives) {
		entries, err := s.Groups.run(c, "(|"+strings.Join(some, "")+")", security.MaxGroups+1)
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	return all, nil
}
