package broker

import (
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
)

// ListenerOptions say how a listener knows its clients, and whether it encrypts. The zero value is a listener with PLAINTEXT.
type ListenerOptions struct {
	TLS *certs.TLS // nil: none
	// Names make a user's name of the subject of a certificate (ssl.principal.mapping.rules). nil: the subject is the name.
	Names *security.PrincipalMapping
	// Login are the mechanisms by which clients must log in. None: they need not.
	Login []LoginMechanism
	// Gateway is nil unless the listener is one.
	Gateway *Gateway
	// ClientsOnly makes the listener reject Options.NodeLogin.
	ClientsOnly bool
}

var plaintextOptions ListenerOptions

// listenerSecurity is how a client comes in to a connection: by TLS, and by logging in. But for loginUntil and credentials it is the reader's own.
type listenerSecurity struct {
	options     *ListenerOptions
	tls         *tls.Conn // conn.nc, if the listener has TLS
	gate        int64     // see login.go
	login       login
	loginUntil  atomic.Int64 // when the client must be ready to send requests, 0 if it is
	credentials credentials
}

// nodeCredential is how other brokers authenticate. Both fields may be nil.
type nodeCredential struct {
	mechanism  *LoginMechanism
	checkScram func(user controller.ScramUser, next *security.ScramCredential) error
}

// checkChange returns an error if the credential depends on a SCRAM user that is to be changed.
func (c nodeCredential) checkChange(user controller.ScramUser, next *security.ScramCredential) error {
	if c.checkScram != nil {
		if err := c.checkScram(user, next); err != nil {
			return kafkaproto.ErrPolicyViolation.With("%w", err)
		}
	}
	return nil
}

// PrincipalOf returns the principal of a client certificate on this listener.
func (o *ListenerOptions) PrincipalOf(c *x509.Certificate) (security.Principal, error) {
	name, err := o.nameOf(c)
	return security.User(name), err
}

// nameOf returns the user whom a certificate names.
func (o *ListenerOptions) nameOf(c *x509.Certificate) (string, error) {
	subject, err := security.DistinguishedName(c.RawSubject)
	if err != nil || o.Names == nil {
		return subject, err
	}
	return o.Names.Name(subject)
}
