package oidc

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/openid"
)

// CallbackPath is where the console receives the provider's redirect.
const CallbackPath = "/oidc/callback"

// maxExchanges bounds the concurrent requests that unauthenticated callers can cause at the provider.
const maxExchanges = 32

// Client is the console's registration at a provider.
type Client struct {
	IDTokens *Verifier
	ID       string
	Secret   config.Secret
	Origin   string // the console's scheme and host
	Scopes   []string
	Now      func() time.Time
	// BearerAudiences are the audiences that listeners are configured to accept from this provider. "" stands for any audience.
	BearerAudiences []string
	// SessionEnded is called once for each session that cannot be renewed.
	SessionEnded func(user security.Principal, reason error)

	exchanges atomic.Int32
}

// Attempt is the random secret of one login, which the browser keeps in a cookie. The state, the nonce and the PKCE verifier are hashes of
// it, so any node can finish the login, and no node stores anything for an unauthenticated caller.
type Attempt string

func (a Attempt) derive(purpose string) string {
	sum := sha256.Sum256([]byte(purpose + " " + string(a)))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func (c *Client) config() (*oauth2.Config, error) {
	endpoints := c.IDTokens.Provider.endpoints.Load()
	if endpoints == nil {
		return nil, security.ErrProviderUnavailable
	}
	if endpoints.Authorization == "" {
		return nil, errors.New("the issuer has no authorization endpoint")
	}
	flow := &oauth2.Config{
		ClientID: c.ID, ClientSecret: c.Secret.Reveal(), RedirectURL: c.Origin + CallbackPath, Scopes: c.Scopes,
		Endpoint: oauth2.Endpoint{AuthURL: endpoints.Authorization, TokenURL: endpoints.Token},
	}
	if flow.ClientSecret == "" {
		flow.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return flow, nil
}

// LoginURL returns the provider's login page.
func (c *Client) LoginURL(a Attempt) (string, error) {
	flow, err := c.config()
	if err != nil {
		return "", err
	}
	return flow.AuthCodeURL(a.derive("state"), oauth2.SetAuthURLParam("nonce", a.derive("nonce")), oauth2.S256ChallengeOption(a.derive("verifier"))), nil
}

// LogoutURL returns the provider's logout page, or "". It has no id_token_hint, which would leave a valid token in the browser's history.
func (c *Client) LogoutURL() string {
	endpoints := c.IDTokens.Provider.endpoints.Load()
	if endpoints == nil || endpoints.EndSession == "" {
		return ""
	}
	u, _ := url.Parse(endpoints.EndSession) // Discover has checked it
	query := u.Query()
	query.Set("client_id", c.ID)
	u.RawQuery = query.Encode()
	return u.String()
}

// Finish checks the query of the provider's redirect, and redeems its code. The login's credential is a renewable grant.
func (c *Client) Finish(ctx context.Context, a Attempt, query url.Values) (*security.Login, error) {
	switch {
	case a == "" || subtle.ConstantTimeCompare([]byte(query.Get("state")), []byte(a.derive("state"))) != 1:
		return nil, errors.New("the state does not match the browser's cookie: the login began elsewhere, or took too long")
	case query.Has("iss") && query.Get("iss") != c.IDTokens.Claims.Issuer: // RFC 9207
		return nil, errors.New("the redirect names another issuer")
	case query.Has("error"):
		return nil, fmt.Errorf("the provider responded with error %.100q", query.Get("error"))
	}
	flow, err := c.config()
	if err != nil {
		return nil, err
	}
	defer c.exchanges.Add(-1)
	if c.exchanges.Add(1) > maxExchanges {
		return nil, fmt.Errorf("%w: %d logins are waiting for it", security.ErrProviderUnavailable, maxExchanges)
	}
	ctx, cancel := context.WithTimeout(openid.WithClient(ctx, c.IDTokens.Provider.client), requestTimeout)
	defer cancel()
	token, err := flow.Exchange(ctx, query.Get("code"), oauth2.VerifierOption(a.derive("verifier")))
	if err != nil {
		return nil, requestError(err)
	}
	id, err := c.identify(token, a.derive("nonce"))
	if err != nil {
		return nil, err
	}
	g := &grant{client: c, flow: flow, identity: id, refreshToken: config.NewSecret(token.RefreshToken)}
	return &security.Login{Principal: id.login.Principal, Groups: id.login.Groups, Credential: g}, nil
}

// requestError converts an error of the token endpoint.
func requestError(err error) error {
	if openid.IsRejection(err) {
		return openid.Redact(err)
	}
	return fmt.Errorf("%w: %v", security.ErrProviderUnavailable, openid.Redact(err))
}
