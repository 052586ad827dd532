package sasl

import (
	"crypto/x509"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/node/internal/auth/ldap"
)

const (
	ldapPrefix        = "sasl.ldap."
	ldapURLs          = ldapPrefix + "urls"
	ldapGroupBase     = ldapPrefix + "group.search.base"
	ldapGroupFilter   = ldapPrefix + "group.search.filter"
	ldapGroupLookup   = ldapPrefix + "group.lookup"
	ldapRequiredGroup = ldapPrefix + "required.group"
	ldapOutageGrace   = "sasl.provider.outage.grace.ms"
)

// directory returns the directory of a listener's PLAIN mechanism, or nil. Listeners with the same properties share one, and its cache.
func (b *Builder) directory(v config.View) (*ldap.Directory, error) {
	if len(v.List(ldapURLs)) == 0 {
		return nil, nil
	}
	names := []string{v.Name(ldapOutageGrace)}
	for _, k := range config.Keys() {
		if strings.HasPrefix(k.Name, ldapPrefix) {
			names = append(names, v.Name(k.Name))
		}
	}
	key := strings.Join(names, " ")
	if b.directories[key] == nil {
		servers, err := b.ldapServers(v)
		if err != nil {
			return nil, err
		}
		b.directories[key] = ldap.New(ldap.Options{
			Servers: servers, CacheTime: v.Duration("sasl.ldap.cache.ms"), CheckName: b.local.check, Env: b.o.Env, Logger: b.o.Logger,
			OutageGrace: v.Duration(ldapOutageGrace), RequiredGroups: v.List(ldapRequiredGroup),
		})
	}
	return b.directories[key], nil
}

func (b *Builder) ldapServers(v config.View) (s ldap.Servers, err error) {
	const userFilter = "sasl.ldap.user.search.filter"
	s = ldap.Servers{
		Timeout: v.Duration("sasl.ldap.timeout.ms"), BindDN: v.String("sasl.ldap.bind.dn"), BindPassword: v.Secret("sasl.ldap.bind.password"),
		Users: ldap.Search{
			Base: v.String("sasl.ldap.user.search.base"), Filter: v.String(userFilter), NameAttribute: v.String("sasl.ldap.user.name.attribute"),
		},
		Groups: ldap.Search{
			Base: v.String(ldapGroupBase), Filter: v.String(ldapGroupFilter), NameAttribute: v.String("sasl.ldap.group.name.attribute"),
		},
		GroupLookup: ldap.GroupLookup(v.String(ldapGroupLookup)),
	}
	for _, text := range v.List(ldapURLs) {
		u, err := ldap.ParseURL(text)
		if err != nil {
			return s, v.Error(ldapURLs, err.Error())
		}
		s.URLs = append(s.URLs, u)
	}
	switch {
	case s.Users.Base == "":
		return s, v.Error(ldapURLs, "sasl.ldap.user.search.base must be set too")
	case (s.BindDN == "") != (s.BindPassword.Reveal() == ""):
		return s, v.Error(ldapURLs, "sasl.ldap.bind.dn and sasl.ldap.bind.password must be set together")
	}
	if err := s.Users.CheckFilter("{user}"); err != nil {
		return s, v.Error(userFilter, err.Error())
	}
	if err := checkGroupSettings(v, &s); err != nil {
		return s, err
	}
	s.Roots, err = b.readCAFile(v, "sasl.ldap.ca.file")
	return s, err
}

// checkGroupSettings rejects the settings for groups that would have no effect, or admit nobody.
func checkGroupSettings(v config.View, s *ldap.Servers) error {
	const needsBase = ldapGroupBase + " must be set too"
	ownFilter := v.Origin(ldapGroupFilter) != config.OriginDefault
	switch {
	case s.Groups.Base == "" && ownFilter:
		return v.Error(ldapGroupFilter, needsBase)
	case s.Groups.Base == "" && s.GroupLookup != ldap.DirectGroups:
		return v.Error(ldapGroupLookup, needsBase)
	case s.Groups.Base == "" && len(v.List(ldapRequiredGroup)) > 0:
		return v.Error(ldapRequiredGroup, needsBase)
	case s.GroupLookup == ldap.TokenGroups && ownFilter:
		return v.Error(ldapGroupFilter, ldapGroupLookup+"=tokenGroups uses no filter: remove it")
	}
	placeholders := []string{"{dn}", "{user}"}
	if s.GroupLookup == ldap.NestedGroups {
		placeholders = []string{"{dn}"} // a group is a member by its DN
	}
	if err := s.Groups.CheckFilter(placeholders...); err != nil {
		return v.Error(ldapGroupFilter, err.Error())
	}
	return nil
}

// readCAFile reads the PEM certificates in the file that a property names. It returns nil if the property is not set.
func (b *Builder) readCAFile(v config.View, property string) (*x509.CertPool, error) {
	if v.String(property) == "" {
		return nil, nil
	}
	text, err := textfile.Read(b.o.Env.FS.ReadFile, v.String(property))
	if err != nil {
		return nil, v.Error(property, err.Error())
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, v.Error(property, "the file has no PEM certificate")
	}
	return pool, nil
}
