package rawconn

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Authenticate runs a SASL exchange with the broker at address.
func (c *Conn) Authenticate(ctx context.Context, mechanism sasl.Mechanism, address string) error {
	_, err := LogIn(ctx, c.RoundTrip, mechanism, address)
	return err
}

// LogIn runs a SASL exchange with any transport. It returns the session's lifetime, or 0 if that is unlimited.
func LogIn(ctx context.Context, roundTrip func(kmsg.Request, kmsg.Response) error, mechanism sasl.Mechanism, address string) (time.Duration, error) {
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version = 1
	handshake.Mechanism = mechanism.Name()
	offered := kmsg.NewPtrSASLHandshakeResponse()
	if err := roundTrip(handshake, offered); err != nil {
		return 0, err
	}
	if err := kerr.ErrorForCode(offered.ErrorCode); err != nil {
		return 0, fmt.Errorf("%w (the broker supports %v)", err, offered.SupportedMechanisms)
	}
	session, message, err := mechanism.Authenticate(ctx, address)
	if err != nil {
		return 0, err
	}
	var lifetime time.Duration
	for done := false; !done || len(message) > 0; { // GSSAPI ends with a message from the client
		resp, err := authenticate(roundTrip, message)
		if err != nil {
			return 0, err
		}
		lifetime = time.Duration(min(resp.SessionLifetimeMillis, maxLifetime.Milliseconds())) * time.Millisecond
		if done {
			break
		}
		if done, message, err = session.Challenge(resp.SASLAuthBytes); err != nil {
			return 0, err
		}
	}
	return lifetime, nil
}

// maxLifetime keeps a lifetime from overflowing.
const maxLifetime = 365 * 24 * time.Hour

func authenticate(roundTrip func(kmsg.Request, kmsg.Response) error, message []byte) (*kmsg.SASLAuthenticateResponse, error) {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version = 1
	req.SASLAuthBytes = message
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if err := roundTrip(req, resp); err != nil {
		return nil, err
	}
	err := kerr.ErrorForCode(resp.ErrorCode)
	if err != nil && resp.ErrorMessage != nil {
		err = fmt.Errorf("%w: %s", err, *resp.ErrorMessage)
	}
	return resp, err
}
