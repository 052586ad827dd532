package broker

// TLS connections.
//
// The reader goroutine performs the handshake before it reads the first request. Until then, a connection holds only a
// goroutine and a small buffer. The sweeper closes a connection that has not finished the handshake and authentication
// within authTimeout.
//
// Responses are encrypted from their write buffers. File spans are read into those buffers, because sendfile cannot
// encrypt.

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

// authTimeout is the time allowed for the TLS handshake and SASL authentication together.
const authTimeout = 10 * time.Second

var errAuthTimeout = fmt.Errorf("TLS handshake and authentication timed out after %v", authTimeout)

// secure applies the listener's TLS and SASL options to a new connection, before its reader starts.
func (c *conn) secure() {
	c.authCheckAfter = noAuthCheck
	if c.options = c.s.listenerOptions[c.listener]; c.options == nil {
		c.options = &plaintextOptions
		return
	}
	if c.options.TLS != nil {
		c.tls = c.options.TLS.Accept(c.nc)
		c.nc = c.tls
	}
	if len(c.options.Login) > 0 {
		c.requireSASL()
	}
	if c.tls != nil || c.sasl.required {
		c.authDeadline.Store(c.instant().Add(authTimeout))
	}
}

// handshake performs the TLS handshake, if any. On a listener without SASL, it takes the principal from the client
// certificate. It returns false if it has closed the connection.
func (c *conn) handshake() bool {
	if c.tls == nil {
		return true
	}
	if err := certs.Handshake(c.tls); err != nil {
		c.noteRejectedCertificate(err)
		c.readEnded(handshakeError(err))
		return false
	}
	presented := c.tls.ConnectionState().PeerCertificates
	if len(presented) > 0 {
		c.credentials.certificate.Store(&security.Login{Credential: c.options.TLS.Credential(presented)})
	}
	if c.sasl.required {
		return true
	}
	if len(presented) > 0 {
		name, err := c.options.nameOf(presented[0])
		if err != nil {
			c.noteAuthentication(certificateMechanism, security.WithUser(err, presented[0].Subject.String()))
			c.readEnded(unauthenticatedError{err})
			return false
		}
		user := security.User(name)
		c.principal = &user
		c.noteAuthentication(certificateMechanism, nil)
	}
	c.authDeadline.Store(0)
	return true
}

// unauthenticatedError marks a protocol mismatch, a failed TLS handshake or a failed authentication. Such clients retry
// constantly, so these errors are logged at a limited rate per address.
type unauthenticatedError struct{ error }

func (e unauthenticatedError) Unwrap() error { return e.error }

// handshakeError explains a failed handshake.
func handshakeError(err error) error {
	var header tls.RecordHeaderError
	var alert *tls.AlertError
	switch {
	case errors.Is(err, io.EOF):
		return err // probably a port check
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

// closeWrite half-closes the connection: the client sees EOF, but can still send.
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
