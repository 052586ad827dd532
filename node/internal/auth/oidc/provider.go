// Package oidc is a node's side of OpenID Connect: discovery, bearer tokens, and the console's authorization code flow. It keeps no sessions
// and verifies no signatures: auth/admin and security/jwks do. Package sasl builds it from the properties. Read provider.go, then
// client.go.
package oidc

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/openid"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwks"
)

// requestTimeout is less than the time that one node waits for another's session, which may need a refresh.
const requestTimeout = 4 * time.Second

// Provider has the endpoints and keys of an issuer.
type Provider struct {
	client    *http.Client
	keys      *jwks.Issuer
	endpoints atomic.Pointer[openid.Endpoints] // nil until a discovery has succeeded
}

// Open discovers the issuer o.URL, and again at each refresh of its keys. An unreachable issuer is retried in the background.
func Open(o jwks.Options) (p *Provider, err error) {
	if err := openid.CheckURL(o.URL); err != nil {
		return nil, err
	}
	p = &Provider{client: openid.NewClient(&http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: o.TLS, DisableKeepAlives: true,
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			return o.Env.Net.Dial(network, address, requestTimeout)
		},
	}, requestTimeout)}
	o.Download = func() (*http.Response, error) {
		endpoints, err := openid.Discover(context.Background(), p.client, o.URL)
		if err != nil {
			return nil, err
		}
		p.endpoints.Store(endpoints)
		return p.client.Get(endpoints.Keys)
	}
	p.keys, err = jwks.Open(o)
	return p, err
}

// Close stops the refresh of the keys.
func (p *Provider) Close() { p.keys.Close() }

// Verifier accepts one provider's tokens for one purpose.
type Verifier struct {
	Provider *Provider
	Claims   jwks.Claims
	// CheckName rejects the names of local users.
	CheckName func(name string) error
}

// Authenticate implements security.RevocableTokens.
func (v *Verifier) Authenticate(now time.Time, token string) (*security.Login, error) {
	login, _, err := v.verify(now, token)
	return login, err
}

func (v *Verifier) verify(now time.Time, token string) (*security.Login, map[string]any, error) {
	login, claims, err := v.Provider.keys.Verify(now, token, &v.Claims)
	if err != nil {
		return nil, nil, err
	}
	if verified := claims["email_verified"]; v.Claims.Subject == "email" && (verified == false || verified == "false") {
		return nil, nil, errors.New("the issuer has not verified the user's email address")
	}
	if err := v.CheckName(login.Principal.Name); err != nil {
		return nil, nil, err
	}
	return login, claims, nil
}

// ClaimedIssuer returns the unverified issuer of a JWT, or "". It only selects the keys that must have signed the token.
func ClaimedIssuer(token string) string {
	_, rest, _ := strings.Cut(token, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	var claims struct{ Iss string }
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return claims.Iss
}
