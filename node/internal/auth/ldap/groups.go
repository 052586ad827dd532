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
func (s *Servers) findGroups(c *goldap.Conn, user, dn string) (security.Groups, error) {
	if s.Groups.Base == "" {
		return security.NewGroups()
	}
	if err := s.bindForSearch(c); err != nil {
		return security.Groups{}, err
	}
	entries, err := s.groupEntries(c, user, dn)
	if err != nil {
		return security.Groups{}, err
	}
	var names []string
	for _, entry := range entries {
		values := entry.GetEqualFoldAttributeValues(s.Groups.NameAttribute)
		if len(values) == 0 {
			return security.Groups{}, rejected(user, "group "+entry.DN+" has no readable "+s.Groups.NameAttribute)
		}
		names = append(names, values...)
	}
	groups, err := security.NewGroups(names...)
	if err != nil {
		return security.Groups{}, rejected(user, err.Error())
	}
	return groups, nil
}

func (s *Servers) groupEntries(c *goldap.Conn, user, dn string) ([]*goldap.Entry, error) {
	switch s.GroupLookup {
	case TokenGroups:
		return s.tokenGroups(c, dn)
	case NestedGroups:
		return s.nestedGroups(c, user, dn)
	}
	return s.Groups.run(c, s.Groups.filter(user, dn), security.MaxGroups+1)
}

// nestedGroups applies the group filter to the user, and then to the groups of each level, until it finds no new group. So cycles end.
func (s *Servers) nestedGroups(c *goldap.Conn, user, dn string) ([]*goldap.Entry, error) {
	var groups []*goldap.Entry
	seen := map[string]bool{}
	for filters := []string{s.Groups.filter(user, dn)}; len(filters) > 0; {
		entries, err := s.groupsMatchingAny(c, filters)
		if err != nil {
			return nil, err
		}
		filters = nil
		for _, entry := range entries {
			if !seen[entry.DN] {
				seen[entry.DN] = true
				groups = append(groups, entry)
				filters = append(filters, s.Groups.filter(user, entry.DN))
			}
		}
		if len(groups) > security.MaxGroups {
			return nil, rejected(user, fmt.Sprintf("the user has more than %d groups", security.MaxGroups))
		}
	}
	return groups, nil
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
