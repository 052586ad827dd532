package broker

// ExpireDelegationToken (key 40): changes a token's expiry time, or removes the token (KIP-48)
//
// Versions: 0-2.
//
// Behaviour:
//   - A negative period removes the token immediately. Its owner and renewers may do so.
//   - Connections that authenticated with the token are closed once it expires or is removed.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleExpireDelegationToken(s *Server, r *request) {
	req := r.req.(*kmsg.ExpireDelegationTokenRequest)
	expiry, err := r.changeToken(s, req.HMAC, func(id string) controller.Command {
		return controller.ExpireToken{ID: id, By: *r.principal, After: req.ExpiryPeriodMillis}
	})
	resp := kmsg.NewPtrExpireDelegationTokenResponse()
	resp.ErrorCode, resp.ExpiryTimestamp = kafkaproto.Code(err), expiry
	r.reply(resp)
}
