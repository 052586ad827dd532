package broker

// Connections with TLS.
//
// The reader goroutine does the handshake before it reads the first request. Until then a connection holds no more than a goroutine and a
// small buffer. A connection that is not ready for requests after loginTime is closed by the sweeper.
//
// Responses are encrypted from their write buffers. File spans are read into those buffers, because sendfile cannot encrypt.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
)

// loginTime is how long a client may take for its TLS handshake and its login together.
const loginTime = 10 * time.Second

var errLoginTime = fmt.Errorf("TLS handshake and authentication timed out after %v", loginTime)

// secure applies the listener's options to a new connection, whose reader does not run yet.
func (c *conn) secure() {
	c.gate = openGate
	if c.options = c.s.listenerOptions[c.listener]; c.options == nil {
		c.options = &plaintextOptions
		return
	}
	if c.options.TLS != nil {
		c.tls = c.options.TLS.Accept(c.nc)
		c.nc = c.tls
	}
	if len(c.options.Login) > 0 {
		c.needLogin()
	}
	if c.tls != nil || c.login.needed {
		c.loginUntil.Store(c.s.env.Clock.Now().Add(loginTime).UnixNano())
	}
}

// handshake returns false if the connection is closed.
func (c *conn) handshake() bool {
	if c.tls == nil {
		return true
	}
	if err := certs.Handshake(c.tls); err != nil {
		c.noteRejectedCertificate(err)
		c.readEnded(handshakeError(err))
		return false
	}
	shown := c.tls.ConnectionState().PeerCertificates
	if len(shown) > 0 {
		c.credentials.certificate.Store(&security.Login{Credential: c.options.TLS.Credential(shown)})
	}
	if c.login.needed {
		return true
	}
	if len(shown) > 0 {
		name, err := c.options.nameOf(shown[0])
		if err != nil {
			c.noteAuthentication(certificateMechanism, security.WithUser(err, shown[0].Subject.String()))
			c.close(unauthenticatedError{err})
			return false
		}
		user := security.User(name)
		c.principal = &user
		c.noteAuthentication(certificateMechanism, nil)
	}
	c.loginUntil.Store(0)
	return true
}

// unauthenticatedError says that a client does not speak what the listener does, or that both sides don't trust each other. Such clients try again
// and again, so the log has it once in a while for each address.
type unauthenticatedError struct{ error }

func (e unauthenticatedError) Unwrap() error { return e.error }

// handshakeError explains a failed handshake.
func handshakeError(err error) error {
	var header tls.RecordHeaderError
	var alert *tls.AlertError
	switch {
	case errors.Is(err, io.EOF):
		return err // somebody only looked whether the port is open
	case errors.As(err, &header):
		what := foreignProtocol(header.RecordHeader[:])
		if header.RecordHeader[0] == 0 {
			what = "a request without TLS (the client's security.protocol is PLAINTEXT or SASL_PLAINTEXT)"
		}
		if what == "" {
			what = "neither TLS nor the Kafka protocol"
		}
		return unauthenticatedError{fmt.Errorf("this listener requires TLS, but received %s", what)}
	case errors.As(err, &alert) || strings.HasPrefix(err.Error(), "remote error"):
		return unauthenticatedError{fmt.Errorf("the client aborted the TLS handshake, perhaps because it does not trust the listener's certificate: %w", err)}
	}
	return unauthenticatedError{fmt.Errorf("TLS handshake failed: %w", err)}
}

// closeWrite ends the stream for the client, who may still send.
func (c *conn) closeWrite() error {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok {
		return errors.ErrUnsupported
	}
	err := half.CloseWrite()
	if c.tls != nil && err == nil {
		if half, ok = c.tls.NetConn().(interface{ CloseWrite() error }); ok {
			err = half.CloseWrite()
		}
	}
	return err
}
