// Package oidc is a node's side of OpenID Connect: discovery, bearer tokens, and the console's authorization code flow. It keeps no sessions
// and verifies no signatures: auth/admin and security/jwks do. Package sasl builds it from the properties. Read provider.go, then
// client.go for the flow, identity.go for the checks of its tokens, and grant.go for their refresh.
package oidc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwks"
	"github.com/streambus/streambus/security/jwt"
	"github.com/streambus/streambus/security/openid"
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

// Status describes the keys. It never waits for the provider.
func (p *Provider) Status() jwks.Status { return p.keys.Status() }

// Keys returns the issuer of the provider's tokens.
func (p *Provider) Keys() *jwks.Issuer { return p.keys }

// Verifier accepts one provider's tokens for one purpose.
type Verifier struct {
	Provider *Provider
	Claims   jwks.Claims
	// CheckName rejects the names of local users.
	CheckName func(name string) error
	// ConsoleID is the console's client id at this provider, or "".
	ConsoleID string
}

// Authenticate verifies a bearer token. It implements security.RevocableTokens.
func (v *Verifier) Authenticate(now time.Time, token string) (*security.Login, error) {
	login, claims, err := v.verify(now, token)
	if err == nil {
		err = CheckNotIDToken(claims, v.ConsoleID)
	}
	if err != nil {
		return nil, err
	}
	return login, nil
}

func (v *Verifier) verify(now time.Time, token string) (*security.Login, jwt.Claims, error) {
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

// CheckNotIDToken rejects an ID token of the console as a bearer token. It may name another principal than the user's access tokens,
// and only a console login can compare the two. No standard claim marks an ID token, so it goes by those that providers set.
func CheckNotIDToken(claims jwt.Claims, consoleID string) error {
	if party, named := claims["azp"]; consoleID == "" || named && party != consoleID || !slices.Contains(claims.Values("aud"), consoleID) {
		return nil
	}
	marker := ""
	switch hasScope := claims["scope"] != nil || claims["scp"] != nil; {
	case claims["typ"] == "ID":
		marker = "typ"
	case claims["token_use"] == "id":
		marker = "token_use"
	case claims["nonce"] != nil && !hasScope:
		marker = "nonce"
	case claims["at_hash"] != nil && !hasScope:
		marker = "at_hash"
	default:
		return nil
	}
	return PublicError("", "claim %s shows that this is an ID token of the console: send an access token", marker)
}

// PublicError returns a rejection whose reason the client may read, because its token has a valid signature.
func PublicError(user, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return &security.LoginError{Reason: text, ForClient: text, User: user}
}
