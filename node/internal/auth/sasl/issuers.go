package sasl

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwks"
	"github.com/streambus/streambus/security/jwt"
	"github.com/streambus/streambus/security/openid"
)

const (
	jwksURL          = "sasl.oauthbearer.jwks.endpoint.url"
	issuerURLs       = "sasl.oauthbearer.issuer.urls"
	issuerCAFile     = "sasl.oauthbearer.ca.file"
	expectedAudience = "sasl.oauthbearer.expected.audience"
	expectedIssuer   = "sasl.oauthbearer.expected.issuer"
	subjectClaim     = "sasl.oauthbearer.sub.claim.name"
	requiredClaim    = "sasl.oauthbearer.required.claim"
	groupsClaim      = "sasl.oauthbearer.groups.claim.name"
	groupsMissing    = "sasl.oauthbearer.groups.claim.missing"
	oidcIssuer       = "admin.oidc.issuer.url"
	oidcClientID     = "admin.oidc.client.id"
	oidcRedirectURL  = "admin.oidc.redirect.url"
)

// issuers are the token issuers of one listener. A token is checked only with the keys of the issuer that it names.
type issuers struct {
	discovered map[string]*oidc.Verifier
	static     *jwks.Issuer // of jwksURL, or nil
	// checkStatic applies to the claims of a token that static has accepted.
	checkStatic func(jwt.Claims) error
}

// Authenticate implements security.RevocableTokens.
func (all *issuers) Authenticate(now time.Time, token string) (*security.Login, error) {
	claims := jwt.Unverified(token)
	issuer := claims.Issuer()
	if verifier := all.discovered[issuer]; verifier != nil {
		return verifier.Authenticate(now, token)
	}
	if all.static == nil {
		return nil, fmt.Errorf("the token's issuer %.200q is not in %s", issuer, issuerURLs)
	}
	login, err := all.static.Authenticate(now, token)
	if err == nil {
		err = all.checkStatic(claims)
	}
	if err != nil {
		return nil, err
	}
	return login, nil
}

// CheckToken implements security.TokenChecker.
func (all *issuers) CheckToken(now time.Time, token string) (user string, expires time.Time, err error) {
	login, err := all.Authenticate(now, token)
	if err != nil {
		return "", time.Time{}, err
	}
	return login.Principal.Name, login.Expires, nil
}

func (b *Builder) openIssuers(v config.View, listener string) (_ security.TokenChecker, err error) {
	all := &issuers{discovered: map[string]*oidc.Verifier{}}
	rule := newIdentityRule(v, listener, "", "")
	all.checkStatic = func(claims jwt.Claims) error {
		return cmp.Or(b.rules.checkLogin(rule, claims.Issuer()), oidc.CheckNotIDToken(claims, b.consoleID(claims.Issuer())))
	}
	if len(v.List(issuerURLs)) == 0 {
		all.static, err = b.staticIssuer(v, listener)
		return all, err
	}
	if err := requireExpected(v, "audience"); err != nil {
		return nil, err
	}
	if v.String(jwksURL) != "" {
		if all.static, err = b.staticIssuer(v, listener); err != nil {
			return nil, err
		}
	} else if v.String(expectedIssuer) != "" {
		return nil, v.Error(expectedIssuer, "it applies only to "+jwksURL+", and does not restrict "+issuerURLs)
	}
	for _, entry := range v.List(issuerURLs) {
		prefix, issuer := cutLabel(entry)
		if all.discovered[issuer] != nil {
			return nil, v.Error(issuerURLs, "an issuer is listed twice")
		}
		if all.discovered[issuer], err = b.verifier(v, listener, issuerURLs, issuer); err != nil {
			return nil, err
		}
		all.discovered[issuer].Claims.Prefix = prefix
	}
	return all, nil
}

// cutLabel splits an entry of issuerURLs, [LABEL=]URL, into the prefix of its user names and the URL.
func cutLabel(entry string) (prefix, issuer string) {
	if label, issuer, ok := strings.Cut(entry, "="); ok && label != "" && !strings.Contains(label, "/") {
		return label + "/", issuer
	}
	return "", entry
}

// labelOf returns the prefix of an issuer's names at a listener.
func labelOf(v config.View, issuer string) string {
	for _, entry := range v.List(issuerURLs) {
		if prefix, listed := cutLabel(entry); listed == issuer {
			return prefix
		}
	}
	return ""
}

func requireExpected(v config.View, claim string) error {
	expected := "sasl.oauthbearer.expected." + claim
	unverified := "sasl.oauthbearer.allow.unverified." + claim
	if v.String(expected) == "" && !v.Bool(unverified) {
		return &config.Error{Key: expected, Text: fmt.Sprintf("tokens intended for other services would be accepted: set %s, or %s=true", expected, unverified)}
	}
	return nil
}

// staticIssuer opens the issuer that Kafka's JWKS properties configure.
func (b *Builder) staticIssuer(v config.View, listener string) (*jwks.Issuer, error) {
	if v.String(jwksURL) == "" {
		return nil, &config.Error{Key: jwksURL, Text: fmt.Sprintf("OAUTHBEARER on listener %s cannot validate tokens: set %s to the issuer's JWKS URL, or set %s. "+
			"To accept unsigned tokens, which anyone can create, set listener.name.%s.oauthbearer.sasl.server.callback.handler.class=%s",
			listener, jwksURL, issuerURLs, strings.ToLower(listener), oauthPackage+unsignedValidator)}
	}
	o, err := b.issuerOptions(v, listener, v.String(jwksURL))
	if err := cmp.Or(requireExpected(v, "audience"), requireExpected(v, "issuer"), err); err != nil {
		return nil, err
	}
	i, err := jwks.Open(o)
	if err != nil {
		return nil, v.Error(jwksURL, err.Error())
	}
	b.issuers = append(b.issuers, i)
	return i, nil
}

func requiredClaims(v config.View) jwks.Claims {
	return jwks.Claims{
		Subject: v.String(subjectClaim), Groups: v.String(groupsClaim), RequiredClaim: claimValues(v),
		Audiences: v.List(expectedAudience), Issuer: v.String(expectedIssuer),
		Scope:         v.String("sasl.oauthbearer.scope.claim.name"),
		RequiredScope: strings.Fields(strings.Join(v.List("sasl.oauthbearer.required.scope"), " ")),
		Skew:          time.Duration(v.Int("sasl.oauthbearer.clock.skew.seconds")) * time.Second,

		MissingGroupsAreEmpty: missingGroups(v) == "empty",
	}
}

// missingGroups returns the value of groupsMissing, or "" if the listener reads no groups.
func missingGroups(v config.View) string {
	if v.String(groupsClaim) == "" {
		return ""
	}
	return v.String(groupsMissing)
}

func (b *Builder) issuerOptions(v config.View, listener, address string) (jwks.Options, error) {
	trust, err := b.trust(v, listener)
	refresh := v.Duration("sasl.oauthbearer.jwks.endpoint.refresh.ms")
	grace := v.Duration("sasl.provider.outage.grace.ms")
	return jwks.Options{
		URL: address, TLS: trust, Env: b.o.Env, Logger: b.o.Logger, Claims: requiredClaims(v),
		Refresh:  refresh,
		MaxAge:   max(refresh+grace, refresh, grace, time.Millisecond), // the sum may overflow
		RetryMin: v.Duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
		RetryMax: v.Duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
	}, err
}

// providerKey identifies a provider that listeners can share, so that an unreachable one delays the start only once.
type providerKey struct {
	issuer, caFile, trustOf             string
	refresh, maxAge, retryMin, retryMax time.Duration
}

// verifier returns the verifier of an OpenID Connect issuer. property is the setting that names it, for errors.
func (b *Builder) verifier(v config.View, listener, property, issuer string) (*oidc.Verifier, error) {
	o, err := b.issuerOptions(v, listener, issuer)
	if err != nil {
		return nil, err
	}
	key := providerKey{issuer: issuer, caFile: v.String(issuerCAFile), refresh: o.Refresh, maxAge: o.MaxAge, retryMin: o.RetryMin, retryMax: o.RetryMax}
	if o.TLS != nil && key.caFile == "" { // from the listener's JAAS entry
		key.trustOf = listener
	}
	if b.providers[key] == nil {
		provider, err := oidc.Open(o)
		if err != nil {
			return nil, v.Error(property, err.Error())
		}
		b.providers[key] = provider
	}
	o.Claims.Issuer = issuer
	return &oidc.Verifier{Provider: b.providers[key], Claims: o.Claims, CheckName: b.local.check, ConsoleID: b.consoleID(issuer)}, nil
}

// consoleID returns the console's client id at an issuer, or "".
func (b *Builder) consoleID(issuer string) string {
	if issuer != b.o.Config.String(oidcIssuer) {
		return ""
	}
	return b.o.Config.String(oidcClientID)
}

// Keys returns the open issuers, whose keys this node refreshes.
func (b *Builder) Keys() []*jwks.Issuer {
	all := slices.Clone(b.issuers)
	for _, p := range b.providers {
		all = append(all, p.Keys())
	}
	return all
}

var readAtStart = regexp.MustCompile(`^listener\.name\.[^.]+\.(oauthbearer\.)?sasl\.(oauthbearer\.|enabled\.mechanisms$)`)

// checkStaticSettings rejects new dynamic values for mechanisms and token validation. They would apply only at the next start, and could
// prevent it. Kafka stores them, because it can add listeners at run time. A value that is already stored stays in effect, and can be deleted.
func (b *Builder) checkStaticSettings(next *config.Config) error {
	stored := b.o.Config.Dynamic().Broker
	for name, value := range next.Dynamic().Broker {
		if old, ok := stored[name]; ok && old == value {
			continue
		}
		if readAtStart.MatchString(name) && config.HasDynamicEffect(name) {
			return &config.Error{Key: name, Text: name + " cannot be changed dynamically: restart the broker with the new value"}
		}
	}
	return nil
}

// HTTPTokens returns an HTTP listener's verifier of bearer tokens from admin.oidc.issuer.url, or nil. It reads the
// properties of OAUTHBEARER, so that a user has the same name and groups at every port.
func (b *Builder) HTTPTokens(listener string) (*oidc.Verifier, error) {
	v := b.o.Config.Listener(listener).Mechanism(security.OAuthMechanism)
	if (b.o.Config.String(oidcIssuer) == "") != (b.o.Config.String(oidcClientID) == "") {
		return nil, errors.New(oidcIssuer + " and " + oidcClientID + " must be set together")
	}
	if b.o.Config.String(oidcIssuer) == "" {
		return nil, nil
	}
	verifier, err := b.verifier(v, listener, oidcIssuer, b.o.Config.String(oidcIssuer))
	if err != nil {
		return nil, err
	}
	if len(verifier.Claims.Audiences) == 0 {
		verifier.Claims.Audiences = []string{b.o.Config.String(oidcClientID)}
	}
	verifier.Claims.Prefix = labelOf(v, verifier.Claims.Issuer)
	return verifier, nil
}

// ConsoleClient returns the console's OpenID Connect client, or nil. bound is the address of the admin listener.
func (b *Builder) ConsoleClient(admin config.Listener, bound net.Addr) (*oidc.Client, error) {
	verifier, err := b.HTTPTokens(admin.Name)
	if verifier == nil {
		return nil, err
	}
	verifier.Claims.Audiences = []string{b.o.Config.String(oidcClientID)}
	verifier.Claims.RequiredScope = nil // ID tokens have no scope
	c := &oidc.Client{
		IDTokens: verifier, ID: b.o.Config.String(oidcClientID), Secret: b.o.Config.Secret("admin.oidc.client.secret"),
		Scopes: b.o.Config.List("admin.oidc.scopes"), Now: b.o.Env.Clock.Now, BearerAudiences: b.rules.audiences(verifier.Claims.Issuer),
	}
	if !slices.Contains(c.Scopes, "openid") {
		c.Scopes = append([]string{"openid"}, c.Scopes...)
	}
	c.Origin, err = b.consoleOrigin(admin, bound)
	return c, err
}

// consoleOrigin returns the console's scheme and host. It never depends on a request, whose Host header the client
// chooses.
func (b *Builder) consoleOrigin(admin config.Listener, bound net.Addr) (string, error) {
	text := b.o.Config.String(oidcRedirectURL)
	if host, _, _ := net.SplitHostPort(b.o.Config.String("admin.listener")); text == "" && host != "" && !net.ParseIP(host).IsUnspecified() {
		_, port, _ := net.SplitHostPort(bound.String())
		u := url.URL{Scheme: "http", Host: net.JoinHostPort(host, port), Path: oidc.CallbackPath}
		if admin.TLS() {
			u.Scheme = "https"
		}
		text = u.String()
	}
	u, err := url.Parse(text)
	if err != nil || openid.CheckURL(text) != nil || text != u.Scheme+"://"+u.Host+oidc.CallbackPath {
		return "", &config.Error{Key: oidcRedirectURL, Text: "set " + oidcRedirectURL + " to https://HOST[:PORT]" + oidc.CallbackPath +
			", with the console's public host name (http is allowed only on loopback)"}
	}
	return u.Scheme + "://" + u.Host, nil
}
