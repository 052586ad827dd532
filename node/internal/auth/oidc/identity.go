package oidc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/oauth2"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwks"
	"github.com/streambus/streambus/security/jwt"
)

// identity is the user of a response of the token endpoint.
type identity struct {
	login   *security.Login
	subject string // the ID token's sub
	// inAccessToken is set if the access token has the same principal and groups, so that a later one can replace the ID token.
	inAccessToken bool
}

// identify verifies the ID token of a response, and compares it with the access token. The console takes the user from the former,
// and all other listeners from the latter, so a difference would let a user escape a DENY. nonce is empty for a refresh.
func (c *Client) identify(response *oauth2.Token, nonce string) (identity, error) {
	now := c.Now()
	login, claims, err := c.verifyIDToken(now, response)
	if err != nil {
		return identity{}, err
	}
	if nonce != "" && claims["nonce"] != nonce {
		return identity{}, errors.New("the ID token has the wrong nonce")
	}
	if c.hasPairwiseSubject() {
		return identity{}, PublicError(login.Principal.Name, "claim sub differs for each client of this issuer, so a user would have several principals: "+
			"set sasl.oauthbearer.sub.claim.name to a claim that does not, such as oid")
	}
	id := identity{login: login}
	id.subject, _ = claims["sub"].(string)
	access, err := c.accessClaims(now, response)
	if access == nil {
		return id, err
	}
	err = c.compare(now, login, response.AccessToken)
	id.inAccessToken = err == nil
	if c.acceptsAccessTokens(access) {
		return id, err
	}
	return id, nil
}

func (c *Client) verifyIDToken(now time.Time, response *oauth2.Token) (*security.Login, jwt.Claims, error) {
	token := idToken(response)
	if token == "" {
		return nil, nil, errors.New("the provider returned no ID token")
	}
	login, claims, err := c.IDTokens.verify(now, token)
	if err != nil {
		return nil, nil, err
	}
	party, named := claims["azp"]
	if named && party != c.ID {
		return nil, nil, errors.New("the ID token was issued to another client (azp)")
	}
	for _, audience := range claims.Values("aud") { // OpenID Connect Core 3.1.3.7, step 3
		if !named && audience != c.ID && !slices.Contains(c.BearerAudiences, audience) {
			return nil, nil, fmt.Errorf("the ID token has the untrusted audience %.200q (aud), and does not name its client (azp)", audience)
		}
	}
	return login, claims, login.Check(now)
}

func idToken(response *oauth2.Token) string {
	token, _ := response.Extra("id_token").(string)
	return token
}

// hasPairwiseSubject reports whether principals come from a sub that differs between the console and the audience of bearer tokens, as
// with two applications in Entra ID. The console's own access token does not show that.
func (c *Client) hasPairwiseSubject() bool {
	return c.IDTokens.Claims.Subject == "sub" && len(c.BearerAudiences) > 0 && !slices.Contains(c.BearerAudiences, c.ID) &&
		slices.Equal(c.IDTokens.Provider.endpoints.Load().SubjectTypes, []string{"pairwise"})
}

// accessClaims returns the claims of the access token. They are nil if no listener would accept a token of its kind: it is opaque, has
// another issuer or an unpublished key, or lacks the claim with the user.
func (c *Client) accessClaims(now time.Time, response *oauth2.Token) (jwt.Claims, error) {
	rule := &c.IDTokens.Claims
	claims := jwt.Unverified(response.AccessToken)
	if claims.Issuer() != rule.Issuer || claims.Get(rule.Subject) == nil {
		return nil, nil
	}
	_, _, err := c.IDTokens.Provider.keys.Verify(now, response.AccessToken, &jwks.Claims{Subject: "iss", Skew: rule.Skew})
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		return nil, err
	case err != nil:
		return nil, nil
	}
	return claims, nil
}

// acceptsAccessTokens reports whether a listener accepts this access token, or those of other clients, for which it is the only sample.
func (c *Client) acceptsAccessTokens(access jwt.Claims) bool {
	return slices.Contains(access.Values("aud"), c.ID) || slices.ContainsFunc(c.BearerAudiences, func(audience string) bool { return audience != c.ID })
}

// compare returns an error that names the claim if an access token has another principal or other groups than the login.
func (c *Client) compare(now time.Time, login *security.Login, accessToken string) error {
	rule := c.IDTokens.Claims
	rule.Audiences = nil
	rule.RequiredClaim = nil
	access, _, err := c.IDTokens.Provider.keys.Verify(now, accessToken, &rule)
	user := login.Principal.Name
	switch {
	case err != nil:
		return fmt.Errorf("access token: %w", err)
	case access.Principal != login.Principal:
		return PublicError(user, "claim %s is %.200q in the ID token, but %.200q in the access token, so this user would have two principals: "+
			"set sasl.oauthbearer.sub.claim.name to a claim with the same value in both", rule.Subject, user, access.Principal.Name)
	case access.Groups.String() != login.Groups.String(): // a token without the claim escapes no DENY
		return PublicError(user, "claim %s differs between the ID token and the access token, in %.300s: "+
			"make the provider list the same groups in both (sasl.oauthbearer.groups.claim.name)", rule.Groups, difference(login.Groups, access.Groups))
	}
	return nil
}

// difference lists the groups that only one of the sets has.
func difference(a, b security.Groups) string {
	count := map[string]int{}
	all := slices.AppendSeq(slices.Collect(a.All()), b.All())
	for _, name := range all {
		count[name]++
	}
	return strings.Join(slices.DeleteFunc(all, func(name string) bool { return count[name] > 1 }), ", ")
}
