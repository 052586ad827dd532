package broker

// SaslHandshake (key 17): chooses how the client logs in
//
// Versions: 0-1. After version 0 the messages of the login come without a request around them, after version 1 in SaslAuthenticate.
//
// Behaviour:
//   - An unknown mechanism: UNSUPPORTED_SASL_MECHANISM with the list of those that the listener has, and the connection is closed.
//   - Where clients don't log in, and where one is logged in for good: ILLEGAL_SASL_STATE. In the middle of a login the connection is closed after it.
//   - A client whose login ends at some time may log in again, once a second at most (KIP-368).
//   - The mechanism by which brokers log in to each other is in no list, and is served on every listener.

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
