package ldap

import (
	"fmt"
	"strings"

	goldap "github.com/go-ldap/ldap/v3"
)

// FoldName returns a user name without the differences that LDAP ignores: case and repeated spaces.
func FoldName(user string) string { return strings.ToLower(strings.Join(strings.Fields(user), " ")) }

// findUser returns a user's entry, and the name that the entry has. So every form of a name yields the same principal.
func (s *Servers) findUser(c *goldap.Conn, user string) (entry *goldap.Entry, name string, err error) {
	entries, err := s.Users.run(c, s.Users.filter(user, ""), 2, memberOf)
	if err == nil && len(entries) == 0 {
		entries, err = s.findInDomain(c, user)
	}
	if err != nil {
		return nil, "", err
	}
	if len(entries) != 1 || entries[0].DN == "" {
		return nil, "", rejected("", fmt.Sprintf("%d entries match the user", len(entries)))
	}
	names := entries[0].GetEqualFoldAttributeValues(s.Users.NameAttribute)
	if len(names) != 1 || names[0] == "" {
		return nil, "", rejected(user, "the user's entry must have exactly one "+s.Users.NameAttribute)
	}
	return entries[0], names[0], nil
}

// findInDomain searches for DOMAIN\user or user@domain in Active Directory. The domain must be that of the entry: otherwise the password
// of another domain's user would be tried for this one, and could lock it out.
func (s *Servers) findInDomain(c *goldap.Conn, qualified string) ([]*goldap.Entry, error) {
	domain, user, ok := strings.Cut(qualified, `\`)
	if !ok {
		user, domain, _ = strings.Cut(qualified, "@")
	}
	if user == "" || domain == "" {
		return nil, nil
	}
	root, err := domainRoot(c, domain)
	if err != nil || root == nil {
		return nil, err
	}
	entries, err := s.Users.run(c, s.Users.filter(user, ""), 2, memberOf)
	if len(entries) == 1 && !inDomain(entries[0].DN, root) {
		return nil, nil
	}
	return entries, err
}

// domainRoot returns the root entry of the domain with a NetBIOS or DNS name. It returns nil if there is no such domain, or if the server
// is not Active Directory.
func domainRoot(c *goldap.Conn, domain string) (*goldap.DN, error) {
	const attribute = "configurationNamingContext"
	server, err := read(c, "", attribute)
	if err != nil && !goldap.IsErrorAnyOf(err, goldap.LDAPResultNoSuchObject, goldap.LDAPResultInsufficientAccessRights) {
		return nil, fmt.Errorf("read the root DSE: %w", err)
	}
	if server == nil || server.GetEqualFoldAttributeValue(attribute) == "" {
		return nil, nil
	}
	partitions := Search{Base: "CN=Partitions," + server.GetEqualFoldAttributeValue(attribute), NameAttribute: "nCName"}
	entries, err := partitions.run(c, fmt.Sprintf("(&(objectClass=crossRef)(nETBIOSName=*)(|(nETBIOSName=%s)(dnsRoot=%[1]s)))", goldap.EscapeFilter(domain)), 2)
	if err != nil || len(entries) != 1 {
		return nil, err
	}
	return goldap.ParseDN(entries[0].GetEqualFoldAttributeValue(partitions.NameAttribute))
}

// inDomain reports whether an entry is below a domain's root, and not in a child domain.
func inDomain(entry string, root *goldap.DN) bool {
	dn, err := goldap.ParseDN(entry)
	if err != nil || !root.AncestorOfFold(dn) {
		return false
	}
	child := dn.RDNs[len(dn.RDNs)-len(root.RDNs)-1]
	return len(child.Attributes) > 0 && !strings.EqualFold(child.Attributes[0].Type, "dc")
}
