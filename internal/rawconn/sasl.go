package rawconn

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Authenticate runs a SASL exchange with the broker at address.
func (c *Conn) Authenticate(ctx context.Context, mechanism sasl.Mechanism, address string) error {
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version = 1
	handshake.Mechanism = mechanism.Name()
	offered := kmsg.NewPtrSASLHandshakeResponse()
	if err := c.RoundTrip(handshake, offered); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(offered.ErrorCode); err != nil {
		return fmt.Errorf("%w (the broker supports %v)", err, offered.SupportedMechanisms)
	}
	session, message, err := mechanism.Authenticate(ctx, address)
	if err != nil {
		return err
	}
	for done := false; !done || len(message) > 0; { // GSSAPI ends with a message from the client
		challenge, err := c.authenticate(message)
		if err != nil || done {
			return err
		}
		if done, message, err = session.Challenge(challenge); err != nil {
			return err
		}
	}
	return nil
}

func (c *Conn) authenticate(message []byte) (challenge []byte, err error) {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version = 1
	req.SASLAuthBytes = message
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if err := c.RoundTrip(req, resp); err != nil {
		return nil, err
	}
	err = kerr.ErrorForCode(resp.ErrorCode)
	if err != nil && resp.ErrorMessage != nil {
		err = fmt.Errorf("%w: %s", err, *resp.ErrorMessage)
	}
	return resp.SASLAuthBytes, err
}
