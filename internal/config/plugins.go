package config

import "strings"

// builtInEquivalent names the properties that replace a Java plug-in for OAuth or LDAP, such as those of Strimzi and Confluent. The result
// is empty, or a clause to append to an error.
func builtInEquivalent(class string) string {
	const manual = " (docs/sso-ldap.md)"
	switch class = strings.ToLower(class); {
	case strings.HasSuffix(class, "keycloakauthorizer"), strings.HasSuffix(class, "keycloakrbacauthorizer"),
		strings.HasSuffix(class, "ldapauthorizer"), strings.HasSuffix(class, "confluentserverauthorizer"):
		return "; ACLs can name Group:NAME, with groups from sasl.oauthbearer.groups.claim.name or sasl.ldap.group.search.base" + manual
	case strings.Contains(class, "ldap"):
		return "; LDAP is built in: set sasl.ldap.urls, sasl.ldap.bind.dn, sasl.ldap.bind.password, sasl.ldap.user.search.base " +
			"and sasl.ldap.group.search.base" + manual
	case strings.Contains(class, "oauthoverplain"):
		return "; OAuth over PLAIN is not supported: move its clients to OAUTHBEARER, with sasl.oauthbearer.issuer.urls" + manual
	case strings.HasPrefix(class, "io.strimzi.kafka.oauth."),
		strings.HasPrefix(class, "io.confluent.") && (strings.Contains(class, "oauth") || strings.Contains(class, "bearer")):
		return "; OAuth is built in: set sasl.oauthbearer.issuer.urls (or sasl.oauthbearer.jwks.endpoint.url and sasl.oauthbearer.expected.issuer), " +
			"sasl.oauthbearer.expected.audience, sasl.oauthbearer.sub.claim.name and sasl.oauthbearer.groups.claim.name" + manual
	}
	return ""
}
