package sasl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
)

// identityRule is how one listener turns the tokens of one issuer into a principal and groups, and which users it admits. ACLs apply
// to all listeners, so an issuer must have the same rule at each. Otherwise a user could choose the listener at which a DENY does not match.
type identityRule struct {
	view     config.View
	listener string
	issuer   string // empty if the listener accepts any issuer of the keys at jwks
	jwks     string // empty for an issuer that is found by discovery
	label    string
	// audiences are those that the listener is configured to accept. "" stands for any audience.
	audiences []string
}

func newIdentityRule(v config.View, listener, issuer, label string) identityRule {
	return identityRule{view: v, listener: listener, issuer: issuer, label: label, audiences: v.List(expectedAudience)}
}

// identityRules are the rules of all listeners, including those that this node does not open.
type identityRules []identityRule

func collectIdentityRules(c *config.Config, listeners []config.Listener) (rules identityRules) {
	for _, l := range listeners {
		v := c.Listener(l.Name).Mechanism(security.OAuthMechanism)
		if offers(c, l, security.OAuthMechanism) {
			rules = append(rules, mechanismRules(v, l.Name)...)
		}
	}
	if issuer := c.String(oidcIssuer); issuer != "" {
		for _, l := range config.HTTPListeners(c) {
			if v := c.Listener(l.Name).Mechanism(security.OAuthMechanism); AcceptsConsoleTokens(l) {
				rules = append(rules, newIdentityRule(v, l.Name, issuer, labelOf(v, issuer)))
			}
		}
	}
	return rules
}

// AcceptsConsoleTokens reports whether an HTTP listener accepts the tokens of admin.oidc.issuer.url. One with its own mechanisms
// accepts only those, except for the console's.
func AcceptsConsoleTokens(l config.Listener) bool { return l.Name == config.AdminHTTP || !l.SASL() }

// mechanismRules returns the rules of a listener's OAUTHBEARER mechanism.
func mechanismRules(v config.View, listener string) (rules identityRules) {
	if strings.TrimPrefix(v.String("sasl.server.callback.handler.class"), oauthPackage) == unsignedValidator {
		return nil // its clients choose their principals anyway
	}
	for _, entry := range v.List(issuerURLs) {
		label, issuer := cutLabel(entry)
		rules = append(rules, newIdentityRule(v, listener, issuer, label))
	}
	static := newIdentityRule(v, listener, v.String(expectedIssuer), "")
	static.jwks = v.String(jwksURL)
	if static.jwks != "" && !slices.ContainsFunc(rules, static.sharesIssuer) { // discovery takes precedence
		rules = append(rules, static)
	}
	for i := range rules {
		if len(rules[i].audiences) == 0 {
			rules[i].audiences = []string{""}
		}
	}
	return rules
}

func (r identityRule) sharesIssuer(other identityRule) bool {
	if r.issuer == "" || other.issuer == "" {
		return r.jwks == other.jwks
	}
	return r.issuer == other.issuer
}

// check rejects malformed rules, and different rules for one issuer.
func (rules identityRules) check() error {
	for i, r := range rules {
		for _, entry := range claimValues(r.view) {
			if name, value, _ := strings.Cut(entry, "="); name == "" || value == "" {
				return r.view.Error(requiredClaim, "each entry must be CLAIM=VALUE")
			}
		}
		for _, other := range rules[:i] {
			if !r.sharesIssuer(other) {
				continue
			}
			if key, difference := r.differenceFrom(other); difference != "" {
				return &config.Error{Key: key, Text: fmt.Sprintf("all listeners must treat the tokens of %s alike, or an ACL would not apply to a user everywhere: %s",
					cmp.Or(r.issuer, other.issuer, jwksURL), difference)}
			}
		}
	}
	return nil
}

// checkLogin completes check for a listener that does not verify the issuer, which is known only once a token names it.
func (rules identityRules) checkLogin(r identityRule, issuer string) error {
	for _, other := range rules {
		if issuer == "" || other.issuer != issuer {
			continue
		}
		if _, difference := r.differenceFrom(other); difference != "" {
			return oidc.PublicError("", "the listeners treat the tokens of this issuer differently: %s", difference)
		}
	}
	return nil
}

// differenceFrom describes the first difference between two rules, or returns "". key is the setting to change.
func (r identityRule) differenceFrom(other identityRule) (key, difference string) {
	for _, part := range []struct {
		property, format string
		value            func(identityRule) string
	}{
		{subjectClaim, "takes the user from claim %q", func(r identityRule) string { return r.view.String(subjectClaim) }},
		{groupsClaim, "takes the groups from claim %q", func(r identityRule) string { return r.view.String(groupsClaim) }},
		{groupsMissing, "treats a missing groups claim as %s", func(r identityRule) string { return missingGroups(r.view) }},
		{issuerURLs, "gives the names from its claims the prefix %q", func(r identityRule) string { return r.label }},
		{requiredClaim, "requires the claim values %q", func(r identityRule) string { return strings.Join(claimValues(r.view), ",") }},
	} {
		if part.value(r) == part.value(other) {
			continue
		}
		describe := func(r identityRule) string {
			return fmt.Sprintf("listener %s "+part.format+" (%s)", r.listener, part.value(r), r.view.Name(part.property))
		}
		key = other.view.Name(part.property)
		if r.view.Own(part.property) {
			key = r.view.Name(part.property)
		}
		return key, describe(other) + ", but " + describe(r) + "; set " + part.property + " once, without a listener's prefix"
	}
	return "", ""
}

// audiences returns the audiences that any listener is configured to accept from an issuer.
func (rules identityRules) audiences(issuer string) (all []string) {
	for _, r := range rules {
		if r.issuer == issuer || r.issuer == "" {
			all = append(all, r.audiences...)
		}
	}
	return all
}

// claimValues returns the entries of requiredClaim in a canonical form.
func claimValues(v config.View) []string {
	var entries []string
	for _, entry := range v.List(requiredClaim) {
		name, value, _ := strings.Cut(entry, "=")
		entries = append(entries, strings.TrimSpace(name)+"="+strings.TrimSpace(value))
	}
	slices.Sort(entries)
	return slices.Compact(entries)
}

// describe returns the rule for an issuer or JWKS URL, by which health compares the nodes.
func (rules identityRules) describe(address string) string {
	for _, r := range rules {
		if r.issuer == address || r.jwks == address {
			rule := fmt.Sprintf("user claim %q, groups claim %q, prefix %q, required claim %q",
				r.view.String(subjectClaim), r.view.String(groupsClaim), r.label, strings.Join(claimValues(r.view), ","))
			if missingGroups(r.view) == "unknown" { // the other value is the rule of release 0.7.0, and keeps its text
				rule += ", unknown groups without the claim"
			}
			return rule
		}
	}
	return ""
}
