package oidc

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/openid"
	"github.com/streambus/streambus/security"
)

// CallbackPath is where the console receives the provider's redirect.
const CallbackPath = "/oidc/callback"

// maxExchanges bounds the concurrent requests that unauthenticated callers can cause at the provider.
const maxExchanges = 32

var errUnavailable = errors.New("the identity provider is unavailable: try again later")

// Client is the console's registration at a provider.
type Client struct {
	IDTokens *Verifier
	ID       string
	Secret   config.Secret
	Origin   string // the console's scheme and host
	Scopes   []string
	Now      func() time.Time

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
	if endpoints == nil || endpoints.Authorization == "" {
		return nil, errUnavailable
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
	defer c.exchanges.Add(-1)
	if c.exchanges.Add(1) > maxExchanges || err != nil {
		return nil, errUnavailable
	}
	ctx, cancel := context.WithTimeout(openid.WithClient(ctx, c.IDTokens.Provider.client), requestTimeout)
	defer cancel()
	token, err := flow.Exchange(ctx, query.Get("code"), oauth2.VerifierOption(a.derive("verifier")))
	if err != nil {
		return nil, openid.Redact(err)
	}
	login, claims, err := c.verifyIDToken(token)
	if err != nil {
		return nil, err
	}
	if claims["nonce"] != a.derive("nonce") {
		return nil, errors.New("the ID token has the wrong nonce")
	}
	subject, _ := claims["sub"].(string)
	g := &grant{client: c, flow: flow, subject: subject, login: login, refreshToken: config.NewSecret(token.RefreshToken)}
	return &security.Login{Principal: login.Principal, Groups: login.Groups, Credential: g}, nil
}

func (c *Client) verifyIDToken(response *oauth2.Token) (*security.Login, map[string]any, error) {
	token, ok := response.Extra("id_token").(string)
	if !ok {
		return nil, nil, errors.New("the provider returned no ID token")
	}
	now := c.Now()
	login, claims, err := c.IDTokens.verify(now, token)
	if err != nil {
		return nil, nil, err
	}
	if party, ok := claims["azp"]; ok && party != c.ID {
		return nil, nil, errors.New("the ID token was issued to another client (azp)")
	}
	return login, claims, login.Check(now)
}

// grant is the credential of a console session: the latest ID token, and the means to replace it.
type grant struct {
	client  *Client
	flow    *oauth2.Config
	subject string

	mu           sync.Mutex // held during a refresh, because a provider may accept a refresh token only once
	login        *security.Login
	refreshToken config.Secret
}

// Check implements security.Credential. It may block for a refresh.
func (g *grant) Check(now time.Time) error {
	_, err := g.Renew(now)
	return err
}

// Renew returns the current login. It refreshes an ID token that has expired, or whose key was withdrawn. A failure is final.
func (g *grant) Renew(now time.Time) (*security.Login, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	refreshToken := g.refreshToken.Reveal()
	if err := g.login.Check(now); err == nil || refreshToken == "" {
		return g.login, err
	}
	g.refreshToken = config.Secret{}
	ctx, cancel := context.WithTimeout(openid.WithClient(context.Background(), g.client.IDTokens.Provider.client), requestTimeout)
	defer cancel()
	token, err := g.flow.TokenSource(ctx, &oauth2.Token{RefreshToken: refreshToken}).Token()
	if err != nil {
		return nil, openid.Redact(err)
	}
	login, claims, err := g.client.verifyIDToken(token)
	if err != nil {
		return nil, err
	}
	if claims["sub"] != g.subject {
		return nil, errors.New("the refreshed ID token has another subject")
	}
	g.login = login
	g.refreshToken = config.NewSecret(token.RefreshToken)
	return login, nil
}
