package broker

// SaslAuthenticate (key 36): carries one step of the SASL exchange
//
// Versions: 0-2. From 1 on, the response has the session lifetime (KIP-368).
//
// Behaviour:
//   - A failed authentication gets SASL_AUTHENTICATION_FAILED with Kafka's message, after a delay. The connection is
//     then closed.
//   - A request without a preceding SaslHandshake gets ILLEGAL_SASL_STATE.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const keySASLAuthenticate = 36

func handleSASLAuthenticate(_ *Server, r *request) {
	c := r.conn
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = []byte{}
	if c.sasl.exchange == nil {
		resp.ErrorCode = kafkaproto.ErrIllegalSaslState.Num
		resp.ErrorMessage = kmsg.StringPtr("SaslAuthenticate request received after successful authentication")
		r.reply(resp)
		return
	}
	token, lifetime, err := c.stepSASL(r.req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
	if err != nil {
		resp.ErrorCode = kafkaproto.ErrSaslAuthenticationFailed.Num
		resp.ErrorMessage = kmsg.StringPtr(c.failSASL(err))
	} else {
		resp.SASLAuthBytes, resp.SessionLifetimeMillis = token, lifetime.Milliseconds()
		resp.ErrorMessage = kmsg.StringPtr("") // empty rather than null, as in Kafka
	}
	r.reply(resp)
}
