package broker

// CreateDelegationToken (key 38): creates a token that authenticates a client as the token's owner (KIP-48)
//
// Versions: 0-3. From version 3 on the token can be for another user (KIP-373).
//
// Behaviour:
//   - Tokens need delegation.token.secret.key, the same on all brokers; without: DELEGATION_TOKEN_AUTH_DISABLED.
//   - Unauthenticated and token-authenticated clients cannot create or change tokens: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
//   - Nor can a user with a source of groups create its own token, which would have no groups and so escape their DENY ACLs.
//   - A token expires after delegation.token.expiry.time.ms. Its owner and renewers can renew it until delegation.token.max.lifetime.ms.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// noTokenTime stands in answers that have no token.
const noTokenTime = -1

func handleCreateDelegationToken(s *Server, r *request) {
	req := r.req.(*kmsg.CreateDelegationTokenRequest)
	owner := *r.principal
	if name := textOf(req.OwnerPrincipalName); name != "" {
		owner = security.Principal{Type: textOf(req.OwnerPrincipalType), Name: name}
	}
	t, err := r.createToken(s, req, owner)
	if err != nil {
		t = controller.DelegationToken{Owner: owner, Issued: noTokenTime, Expiry: noTokenTime, Max: noTokenTime}
	}
	resp := kmsg.NewPtrCreateDelegationTokenResponse()
	resp.ErrorCode, resp.TokenID = kafkaproto.Code(err), t.ID
	resp.PrincipalType, resp.PrincipalName = owner.Type, owner.Name
	resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = r.principal.Type, r.principal.Name
	resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = t.Issued, t.Expiry, t.Max
	if err == nil {
		resp.HMAC = security.TokenHMAC(s.tokenKey(), t.ID)
	}
	r.reply(resp)
}

func (r *request) createToken(s *Server, req *kmsg.CreateDelegationTokenRequest, owner security.Principal) (controller.DelegationToken, error) {
	if !r.mayAskForTokens() || owner == *r.principal && r.conn.groups.Known() {
		return controller.DelegationToken{}, kafkaproto.ErrDelegationTokenRequestNotAllowed
	}
	if owner != *r.principal {
		if err := r.authorize(createUserTokens, owner.String()); err != nil {
			return controller.DelegationToken{}, err
		}
	}
	command := controller.CreateToken{Owner: owner, Requester: *r.principal, Renewal: s.config.Int64("delegation.token.expiry.time.ms")}
	for _, renewer := range req.Renewers {
		if renewer.PrincipalType != security.UserType {
			return controller.DelegationToken{}, kafkaproto.ErrInvalidPrincipalType
		}
		command.Renewers = append(command.Renewers, security.User(renewer.PrincipalName))
	}
	if !servesTokens(s) {
		return controller.DelegationToken{}, kafkaproto.ErrDelegationTokenAuthDisabled
	}
	command.Lifetime = atMost(req.MaxLifetimeMillis, s.config.Int64("delegation.token.max.lifetime.ms"))
	return submit[controller.DelegationToken](s, command, 0)
}

// atMost returns what was asked for up to a limit, and the limit if nothing was.
func atMost(asked, limit int64) int64 {
	if asked <= 0 {
		return limit
	}
	return min(asked, limit)
}

// mayAskForTokens tells whether the client has proved who it is, and not by a token.
func (r *request) mayAskForTokens() bool {
	return *r.principal != security.Anonymous && !r.conn.credentials.byToken()
}

func (s *Server) tokenKey() config.Secret { return s.config.Secret("delegation.token.secret.key") }

func servesTokens(s *Server) bool { return s.tokenKey().Reveal() != "" }
