package broker

// RenewDelegationToken (key 39): extends a token's expiry time (KIP-48)
//
// Versions: 0-2.
//
// Behaviour:
//   - The request names the token by its HMAC. Its owner and renewers may renew it until it has expired, for
//     delegation.token.expiry.time.ms at most, and never beyond its maximum lifetime.

import (
	"crypto/hmac"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func handleRenewDelegationToken(s *Server, r *request) {
	req := r.req.(*kmsg.RenewDelegationTokenRequest)
	expiry, err := r.changeToken(s, req.HMAC, func(id string) controller.Command {
		return controller.RenewToken{ID: id, By: *r.principal, Renewal: capOrDefault(req.RenewTimeMillis, s.config.Int64("delegation.token.expiry.time.ms"))}
	})
	resp := kmsg.NewPtrRenewDelegationTokenResponse()
	resp.ErrorCode, resp.ExpiryTimestamp = kafkaproto.Code(err), expiry
	r.reply(resp)
}

// changeToken finds the token with the given HMAC, submits a command for it, and returns its new expiry time.
func (r *request) changeToken(s *Server, secret []byte, command func(id string) controller.Command) (expiry int64, err error) {
	switch {
	case !r.mayRequestTokens():
		return noTokenTime, kafkaproto.ErrDelegationTokenRequestNotAllowed
	case !servesTokens(s):
		return noTokenTime, kafkaproto.ErrDelegationTokenAuthDisabled
	}
	for t := range s.quorum.Image().Tokens() {
		if hmac.Equal(security.TokenHMAC(s.tokenKey(), t.ID), secret) {
			r.audit.tokenID = t.ID
			if expiry, err = submitFor[int64](s, r.requester(), command(t.ID), 0); err != nil {
				return noTokenTime, err
			}
			return expiry, nil
		}
	}
	return noTokenTime, kafkaproto.ErrDelegationTokenNotFound
}
