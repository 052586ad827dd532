package health

const repairIdentityProvider = "Repair the cause that is named: the server, the network, its certificate, or `sasl.ldap.bind.password`. " +
	"Clients retry by themselves, and open connections continue for `sasl.provider.outage.grace.ms`"

var (
	identityProviderUnavailable = &Check{"identity_provider_unavailable", Critical, "Logins fail, because an LDAP directory or a token issuer is unavailable",
		repairIdentityProvider, "IdentityProviderUnavailable"}
	identityProviderDegraded = &Check{"identity_provider_degraded", Warning, "Requests to an LDAP directory or a token issuer fail, but some logins still work",
		repairIdentityProvider, "IdentityProviderDegraded"}
	// It is no warning, which would stop the rolling restart that changes a rule.
	identityRulesDiffer = &Check{"identity_rules_differ", Info, "Nodes derive different principals or groups from one issuer's tokens, so an ACL may not apply on all of them",
		"Finish the rolling restart, or give all nodes the same `sasl.oauthbearer.*` properties", ""}
	// It is no warning either, because a rolling restart may be the remedy.
	groupsUnknown = &Check{"groups_unknown", Info, "Users were denied access in the last 10 minutes only because their groups are unknown, so every group's DENY applies",
		"Make the issuer send the groups claim, or let `sasl.ldap.bind.dn` read all groups. If the issuer omits the claim only for users without groups, " +
			"set `sasl.oauthbearer.groups.claim.missing=empty`", ""}
)

// IdentityProvider is the state of an LDAP directory or a token issuer, as one node sees it.
type IdentityProvider struct {
	Kind string `json:"kind"` // "ldap" or "issuer"
	Name string `json:"name"` // the URLs, without credentials
	// Unavailable is set if the node can verify no new login.
	Unavailable bool `json:"unavailable,omitempty"`
	// Cause says what fails, or is empty. Reason is its class, for metrics.
	Cause  string `json:"cause,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Rule describes how the node derives principals and groups from an issuer's tokens.
	Rule string `json:"rule,omitempty"`
}

func (fs *findings) checkIdentityProviders(n *NodeStatus) {
	for _, user := range n.UnknownGroupUsers {
		fs.add(groupsUnknown, n.object(), "%s", user)
	}
	for _, p := range n.IdentityProviders {
		switch {
		case p.Unavailable:
			fs.add(identityProviderUnavailable, n.object(), "%s %s: %s", p.Kind, p.Name, p.Cause)
		case p.Cause != "":
			fs.add(identityProviderDegraded, n.object(), "%s %s: %s", p.Kind, p.Name, p.Cause)
		}
	}
}

func (fs *findings) checkIdentityRules(c *Cluster) {
	type use struct {
		node int32
		rule string
	}
	first := map[string]use{}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		for _, p := range n.IdentityProviders {
			switch other, seen := first[p.Name]; {
			case p.Rule == "":
			case !seen:
				first[p.Name] = use{n.ID, p.Rule}
			case other.rule != p.Rule:
				fs.add(identityRulesDiffer, n.object(), "for %s it has %s, but node %d has %s", p.Name, p.Rule, other.node, other.rule)
			}
		}
	}
}
