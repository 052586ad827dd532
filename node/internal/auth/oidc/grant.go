package oidc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/oauth2"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/openid"
)

const (
	// retryPause is the time after a refresh that the provider did not serve, in which a session's requests fail without another attempt.
	retryPause = time.Second
	// maxOpaqueLifetime limits the time between refreshes that return no verifiable token.
	maxOpaqueLifetime = 5 * time.Minute
)

// grant is the credential of a console session: the latest identity, and the means to replace it.
type grant struct {
	client *Client
	flow   *oauth2.Config

	lock         fifolock.Mutex // held during a refresh, because a provider may accept a refresh token only once
	identity     identity
	refreshToken config.Secret
	failure      error // of the last refresh
	failedAt     time.Time
}

// Check implements security.Credential. It may block for a refresh.
func (g *grant) Check(now time.Time) error {
	_, err := g.Renew(now)
	return err
}

// Renew returns the current login. It refreshes a token that has expired, or whose key was withdrawn. Every failure but
// security.ErrProviderUnavailable is final.
func (g *grant) Renew(now time.Time) (*security.Login, error) {
	g.lock.Lock()
	defer g.lock.Unlock()
	if g.failure != nil && (isFinal(g.failure) || g.client.Now().Sub(g.failedAt) < retryPause) {
		return nil, g.failure
	}
	invalid := g.identity.login.Check(now)
	if invalid == nil {
		return g.identity.login, nil
	}
	if g.refreshToken.Reveal() == "" {
		g.failure = fmt.Errorf("%w, and the provider issued no refresh token", invalid)
	} else {
		g.failure = g.refresh()
	}
	if g.failure == nil {
		return g.identity.login, nil
	}
	g.failedAt = g.client.Now()
	if isFinal(g.failure) {
		g.refreshToken = config.Secret{}
		g.client.SessionEnded(g.identity.login.Principal, g.failure)
	}
	return nil, g.failure
}

func isFinal(err error) bool { return !errors.Is(err, security.ErrProviderUnavailable) }

func (g *grant) refresh() error {
	ctx, cancel := context.WithTimeout(openid.WithClient(context.Background(), g.client.IDTokens.Provider.client), requestTimeout)
	defer cancel()
	response, err := g.flow.TokenSource(ctx, &oauth2.Token{RefreshToken: g.refreshToken.Reveal()}).Token()
	if err != nil {
		return requestError(err)
	}
	g.refreshToken = config.NewSecret(response.RefreshToken) // before the verification, which may have to be repeated
	next := g.identity
	if idToken(response) != "" {
		next, err = g.client.identify(response, "")
	} else {
		next.login, err = g.withoutIDToken(response)
	}
	switch {
	case err != nil:
		return err
	case next.subject != g.identity.subject:
		return errors.New("the refreshed ID token has another subject")
	case next.login.Principal != g.identity.login.Principal:
		return fmt.Errorf("claim %s has changed to %.200q", g.client.IDTokens.Claims.Subject, next.login.Principal.Name)
	}
	g.identity = next
	return nil
}

// withoutIDToken returns the login after a refresh that has no ID token, which OpenID Connect Core 12.2 allows. If the access token
// cannot replace it, the refresh shows only that the account is still valid, and the groups stay as they are.
func (g *grant) withoutIDToken(response *oauth2.Token) (*security.Login, error) {
	now := g.client.Now()
	if g.identity.inAccessToken {
		accessTokens := *g.client.IDTokens
		accessTokens.Claims.Audiences = nil
		login, _, err := accessTokens.verify(now, response.AccessToken)
		if err != nil {
			return nil, fmt.Errorf("refreshed access token: %w", err)
		}
		return login, login.Check(now)
	}
	lifetime := maxOpaqueLifetime
	if !response.Expiry.IsZero() {
		lifetime = min(lifetime, max(time.Until(response.Expiry), time.Second))
	}
	return &security.Login{Principal: g.identity.login.Principal, Groups: g.identity.login.Groups, Expires: now.Add(lifetime)}, nil
}
