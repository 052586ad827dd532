package doctor

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// codeIllegalState is ILLEGAL_SASL_STATE, the response to a SASL handshake on a listener without SASL.
const codeIllegalState = 34

// A StreamBus broker that cannot verify a credential closes the connection, or responds with codeRequestTimedOut.
const codeRequestTimedOut = 7

var errUnverified = errors.New("closed the connection without accepting or rejecting the credential")

// maySendCredentials reports whether the client would proceed to send its password: the listener uses TLS if the client does, and has a
// certificate that the client accepts.
func (a *Answer) maySendCredentials(now time.Time) bool {
	if a.TLS == nil || !a.Client.TLS {
		return a.TLS == nil && !a.Client.TLS
	}
	return a.Client.Insecure || !a.TLS.problem(now)
}

// logIn authenticates as the client would, and records the outcome in a.SASL. It returns the connection to continue on, which may be a new
// one, or nil if authentication failed.
func (s *session) logIn(a *Answer, c *conn) *conn {
	a.SASL = &SASL{State: LoginRefused}
	if _, ok := a.Versions.best(keySASLHandshake, 1); !ok || a.Versions.Ranges[keySASLHandshake].Max < 1 {
		a.SASL.State = LoginUnasked
		return c
	}
	req, resp := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLHandshakeResponse()
	req.Version, req.Mechanism = 1, s.login.Name()
	err := c.request(req, resp)
	a.SASL.Mechanisms = resp.SupportedMechanisms
	switch {
	case err != nil:
		a.SASL.Err = err.Error()
		return nil
	case resp.ErrorCode == codeIllegalState:
		a.SASL.State = LoginUnasked
		if c, err = s.open(); err != nil { // some brokers close the connection after an unexpected SASL request
			a.Failure = err.Error()
			return nil
		}
		return c
	case resp.ErrorCode != 0:
		a.SASL.State = NoMechanism
		return nil
	}
	if err := s.authenticate(a, c); err != nil {
		a.SASL.Err = err.Error()
		return nil
	}
	a.SASL.State = LoggedIn
	return c
}

// authenticate exchanges the messages of the mechanism.
func (s *session) authenticate(a *Answer, c *conn) error {
	version, ok := a.Versions.best(keyAuthenticate, kmsg.NewPtrSASLAuthenticateRequest().MaxVersion())
	if !ok {
		return errors.New("the broker does not support SaslAuthenticate")
	}
	session, message, err := s.login.Authenticate(s.ctx, s.target.host)
	for done := false; (!done || len(message) > 0) && err == nil; { // GSSAPI ends with a message from the client
		req, resp := kmsg.NewPtrSASLAuthenticateRequest(), kmsg.NewPtrSASLAuthenticateResponse()
		req.Version, req.SASLAuthBytes = version, message
		if err := c.request(req, resp); errors.Is(err, errClosed) || err == nil && resp.ErrorCode == codeRequestTimedOut {
			return errUnverified
		} else if err != nil {
			return err
		}
		if resp.ErrorCode != 0 {
			if text := deref(resp.ErrorMessage); text != "" {
				return errors.New(text)
			}
			return fmt.Errorf("error code %d", resp.ErrorCode)
		}
		if s.login.Name() == "OAUTHBEARER" && len(resp.SASLAuthBytes) > 0 { // only a rejection has a payload (RFC 7628)
			return errors.New(string(resp.SASLAuthBytes))
		}
		if done {
			break
		}
		done, message, err = session.Challenge(resp.SASLAuthBytes)
	}
	return err
}
