package health

const repairIdentityProvider = "Repair the cause that is named: the server, the network, its certificate, or `sasl.ldap.bind.password`. " +
	"Clients retry by themselves, and open connections continue for `sasl.provider.outage.grace.ms`"

var (
	identityProviderUnavailable = &Check{"identity_provider_unavailable", Critical, "Logins fail, because an LDAP directory or a token issuer is unavailable",
		repairIdentityProvider, "IdentityProviderUnavailable"}
	identityProviderDegraded = &Check{"identity_provider_degraded", Warning, "Requests to an LDAP directory or a token issuer fail, but some logins still work",
		repairIdentityProvider, "IdentityProviderDegraded"}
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
}

func (fs *findings) checkIdentityProviders(n *NodeStatus) {
	for _, p := range n.IdentityProviders {
		switch {
		case p.Unavailable:
			fs.add(identityProviderUnavailable, n.object(), "%s %s: %s", p.Kind, p.Name, p.Cause)
		case p.Cause != "":
			fs.add(identityProviderDegraded, n.object(), "%s %s: %s", p.Kind, p.Name, p.Cause)
		}
	}
}
