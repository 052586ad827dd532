package broker

// SaslHandshake (key 17): selects the SASL mechanism
//
// Versions: 0-1. Version 0 is followed by raw SASL frames, version 1 by SaslAuthenticate requests.
//
// Behaviour:
//   - An unknown mechanism gets UNSUPPORTED_SASL_MECHANISM with the listener's enabled mechanisms, and the connection
//     is closed.
//   - The request gets ILLEGAL_SASL_STATE on a listener without SASL, in a session that never expires, and during
//     another exchange. In the last case the connection is also closed.
//   - A client with an expiring session may re-authenticate at most once per second (KIP-368).
//   - The inter-broker mechanism is accepted on every listener that is not ClientsOnly, but is never advertised.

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
	err := c.beginSASL(req.Mechanism, r.received)
	if !errors.Is(err, kafkaproto.ErrIllegalSaslState) {
		for _, m := range c.options.Login {
			resp.SupportedMechanisms = append(resp.SupportedMechanisms, m.Name)
		}
	}
	if resp.ErrorCode = kafkaproto.Code(err); errors.Is(err, kafkaproto.ErrUnsupportedSaslMechanism) {
		c.failSASL(err)
	}
	c.sasl.rawFrames = err == nil && req.Version == 0
	if c.sasl.rawFrames {
		c.authCheckAfter = 0 // routes the next frame through checkAuthenticated
	}
	r.reply(resp)
}
