package broker

// SaslAuthenticate (key 36): carries one step of the SASL exchange
//
// Versions: 0-2. From 1 on, the response has the session lifetime (KIP-368).
//
// Behaviour:
//   - A failed authentication gets SASL_AUTHENTICATION_FAILED with Kafka's message, after a delay. The connection is
//     then closed.
//   - If a directory or token issuer is unavailable, the client is made to retry instead: see retriesOnlyAfterDisconnect.
//   - A request without a preceding SaslHandshake gets ILLEGAL_SASL_STATE.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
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
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		c.failSASL(err)
		if c.retriesOnlyAfterDisconnect() {
			r.closeInsteadOfReply(c.sasl.failed)
			return
		}
		resp.ErrorCode = kafkaproto.ErrRequestTimedOut.Num
		resp.ErrorMessage = kmsg.StringPtr(security.ErrProviderUnavailable.Error())
	case err != nil:
		resp.ErrorCode = kafkaproto.ErrSaslAuthenticationFailed.Num
		resp.ErrorMessage = kmsg.StringPtr(c.failSASL(err))
	default:
		resp.SASLAuthBytes, resp.SessionLifetimeMillis = token, lifetime.Milliseconds()
		resp.ErrorMessage = kmsg.StringPtr("") // empty rather than null, as in Kafka
	}
	r.reply(resp)
}

// retriesOnlyAfterDisconnect decides how to end an authentication that has no verdict, so that the client reconnects and keeps its work.
// SASL_AUTHENTICATION_FAILED would be fatal for Java applications. No error code suits all clients:
//
//   - librdkafka fails every request that is queued for the broker with the code of this response, and retries all of them only after a
//     transport error.
//   - franz-go fails its buffered records if it cannot get a producer id for any reason but a lost connection. It does not retry a
//     connection that is closed at ApiVersions, so the broker must not close it earlier.
//   - Java reconnects after a disconnect, and after any code that is not an AuthenticationException. It logs the message of such a code,
//     whereas for a disconnect it suggests wrong credentials or a firewall.
//
// So the connection is closed without a response, except at the first authentication of a client that has not named its software.
// librdkafka and franz-go name it before they authenticate, and Java only afterwards.
func (c *conn) retriesOnlyAfterDisconnect() bool { return c.software != "" || c.sasl.mechanism != nil }
