package broker

// SaslHandshake (key 17): selects the SASL mechanism
//
// Versions: 0-1. Version 0 is followed by raw SASL frames, version 1 by SaslAuthenticate requests.
//
// Behaviour:
//   - An unknown mechanism: UNSUPPORTED_SASL_MECHANISM with the list of those that the listener has, and the connection is closed.
//   - ILLEGAL_SASL_STATE on a listener without SASL, or in a session that never expires. During an exchange, the connection is then closed.
//   - A client with an expiring session may re-authenticate at most once per second (KIP-368).
//   - The inter-broker mechanism is accepted on every listener, but never advertised.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const keySASLHandshake = 17

func handleSASLHandshake(_ *Server, r *request) {
	c := r.conn
	req := r.req.(*kmsg.SASLHandshakeRequest)
	resp := kmsg.NewPtrSASLHandshakeResponse()
	resp.SupportedMechanisms = []string{}
	err := c.beginLogin(req.Mechanism, r.received)
	if !errors.Is(err, kafkaproto.ErrIllegalSaslState) {
		for _, m := range c.options.Login {
			resp.SupportedMechanisms = append(resp.SupportedMechanisms, m.Name)
		}
	}
	if resp.ErrorCode = kafkaproto.Code(err); errors.Is(err, kafkaproto.ErrUnsupportedSaslMechanism) {
		c.failLogin(err)
	}
	c.login.bare = err == nil && req.Version == 0
	if c.login.bare {
		c.gate = 0 // so that passGate sees the next frame
	}
	r.reply(resp)
}
