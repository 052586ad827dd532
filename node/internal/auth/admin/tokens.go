package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"time"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwt"
)

const invalidToken = "invalid bearer token"

// verifyToken verifies a bearer token.
//
// Listeners may differ in the audience and scope that they require, such as one for people and one for applications. HTTP accepts
// those of any client listener, unless it has its own. All other checks of the console's issuer apply in either case.
func (s *Sources) verifyToken(now time.Time, token string) (*security.Login, error) {
	if s.Tokens == nil || jwt.Unverified(token).Issuer() != s.Tokens.Claims.Issuer {
		return s.verifyAtListeners(now, token)
	}
	login, err := s.Tokens.Authenticate(now, token)
	if err != nil && !errors.Is(err, security.ErrProviderUnavailable) && !s.hasOwnAudienceOrScope() {
		if _, rejected := s.verifyAtListeners(now, token); rejected == nil {
			anyPurpose := *s.Tokens
			anyPurpose.Claims.Audiences = nil
			anyPurpose.Claims.RequiredScope = nil
			login, err = anyPurpose.Authenticate(now, token)
		}
	}
	if err == nil || errors.Is(err, security.ErrProviderUnavailable) {
		return login, err
	}
	failure := &security.LoginError{Reason: err.Error(), ForClient: invalidToken}
	if public, ok := errors.AsType[*security.LoginError](err); ok && public.ForClient != "" {
		failure.ForClient += ": " + public.ForClient
		failure.User = public.User
	}
	return nil, failure
}

func (s *Sources) hasOwnAudienceOrScope() bool {
	v := s.View.Mechanism(security.OAuthMechanism)
	return v.Own("sasl.oauthbearer.expected.audience") || v.Own("sasl.oauthbearer.required.scope")
}

// verifyAtListeners passes a token to the listeners' mechanisms. Those that verify the issuer agree on its groups. Of the others, it
// prefers one that reads groups, so that their DENY ACLs apply regardless of the order of the listeners.
func (s *Sources) verifyAtListeners(now time.Time, token string) (*security.Login, error) {
	failure := &security.LoginError{Reason: "OAUTHBEARER is not enabled", ForClient: invalidToken}
	if s.Tokens != nil {
		failure.Reason = "the token is not a JWT of admin.oidc.issuer.url"
	}
	var withoutGroups *security.Login
	var unavailable error
	for _, m := range s.mechanisms() {
		if m.Name != security.OAuthMechanism {
			continue
		}
		exchange := m.Begin()
		challenge, login, err := exchange.Step(now, []byte("n,,\x01auth=Bearer "+token+"\x01\x01"))
		switch {
		case login != nil && login.Groups.Known():
			return login, nil
		case login != nil:
			withoutGroups = cmp.Or(withoutGroups, login)
		case errors.Is(err, security.ErrProviderUnavailable):
			unavailable = err
		case err != nil:
			failure.Reason = err.Error()
		case failure.ForClient == invalidToken: // the mechanism reports the reason once its challenge is acknowledged
			_, _, err = exchange.Step(now, []byte{1})
			failure.Reason = err.Error()
			var details struct {
				Description string `json:"error_description"`
			}
			if json.Unmarshal(challenge, &details) == nil && details.Description != "" {
				failure.ForClient += ": " + details.Description
			}
		}
	}
	switch {
	case withoutGroups != nil:
		return withoutGroups, nil
	case unavailable != nil:
		return nil, unavailable
	}
	return nil, failure
}
