package broker

// CreateDelegationToken (key 38): creates a token that authenticates a client as the token's owner (KIP-48)
//
// Versions: 0-3. From 3 on, the owner can be another user (KIP-373).
//
// Behaviour:
//   - delegation.token.secret.key must be set, to the same value on all brokers. Without it, requests get
//     DELEGATION_TOKEN_AUTH_DISABLED.
//   - Unauthenticated and token-authenticated clients cannot create or change tokens, and get
//     DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
//   - A user whose authentication supplies groups cannot create a token for itself. The token would have no groups, and
//     so would bypass their DENY ACLs.
//   - A token expires after delegation.token.expiry.time.ms. Its owner and renewers can renew it up to
//     delegation.token.max.lifetime.ms.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// noTokenTime is the value of the timestamps in error responses.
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
	if !r.mayRequestTokens() || owner == *r.principal && r.conn.groups.Known() {
		return controller.DelegationToken{}, kafkaproto.ErrDelegationTokenRequestNotAllowed
	}
	if owner.Type == nodes.PrincipalType { // the token would have a node's rights on every listener, and outlive the cluster secret
		return controller.DelegationToken{}, kafkaproto.ErrInvalidPrincipalType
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
	command.Lifetime = capOrDefault(req.MaxLifetimeMillis, s.config.Int64("delegation.token.max.lifetime.ms"))
	return submit[controller.DelegationToken](s, command, 0)
}

// capOrDefault caps a requested value at limit. If the value is not positive, it returns limit.
func capOrDefault(requested, limit int64) int64 {
	if requested <= 0 {
		return limit
	}
	return min(requested, limit)
}

// mayRequestTokens reports whether the client has authenticated by some means other than a delegation token.
func (r *request) mayRequestTokens() bool {
	return *r.principal != security.Anonymous && !r.conn.credentials.byToken()
}

func (s *Server) tokenKey() config.Secret { return s.config.Secret("delegation.token.secret.key") }

func servesTokens(s *Server) bool { return s.tokenKey().Reveal() != "" }
