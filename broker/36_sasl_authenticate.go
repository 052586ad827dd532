package broker

// SaslAuthenticate (key 36): carries one step of the SASL exchange
//
// Versions: 0-2. From version 1 on the response has the session lifetime (KIP-368).
//
// Behaviour:
//   - Failed authentication: SASL_AUTHENTICATION_FAILED, with Kafka's text, after a delay; then the connection is closed.
//   - Without a SaslHandshake before it: ILLEGAL_SASL_STATE.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const keySASLAuthenticate = 36

func handleSASLAuthenticate(_ *Server, r *request) {
	c := r.conn
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = []byte{}
	if c.login.running == nil {
		resp.ErrorCode = kafkaproto.ErrIllegalSaslState.Num
		resp.ErrorMessage = kmsg.StringPtr("SaslAuthenticate request received after successful authentication")
		r.reply(resp)
		return
	}
	answer, lifetime, err := c.continueLogin(r.req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
	if err != nil {
		resp.ErrorCode = kafkaproto.ErrSaslAuthenticationFailed.Num
		resp.ErrorMessage = kmsg.StringPtr(c.failLogin(err))
	} else {
		resp.SASLAuthBytes, resp.SessionLifetimeMillis = answer, lifetime.Milliseconds()
		resp.ErrorMessage = kmsg.StringPtr("") // and not null, as in Kafka
	}
	r.reply(resp)
}
