package broker

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
)

// ListenerOptions configures a listener's encryption and authentication. The zero value means PLAINTEXT.
type ListenerOptions struct {
	TLS *certs.TLS // nil disables TLS
	// Names maps a certificate's subject to a user name (ssl.principal.mapping.rules). If it is nil, the subject is the
	// name.
	Names *security.PrincipalMapping
	// Login lists the enabled SASL mechanisms. If it is empty, the listener does not require SASL.
	Login []LoginMechanism
	// Gateway is set for a gateway listener, and nil otherwise.
	Gateway *Gateway
	// ClientsOnly makes the listener reject Options.NodeLogin.
	ClientsOnly bool
}

var plaintextOptions ListenerOptions

// listenerSecurity is a connection's TLS and SASL state. Only the reader uses it, except for authDeadline and
// credentials, which the sweeper checks.
type listenerSecurity struct {
	options        *ListenerOptions
	tls            *tls.Conn        // conn.nc, if the listener has TLS
	authCheckAfter monotime.Instant // see sasl.go
	sasl           saslState
	authDeadline   monotime.Atomic // for TLS and SASL; 0 once both have completed
	credentials    credentials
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

// nameOf returns the user name for a client certificate.
func (o *ListenerOptions) nameOf(c *x509.Certificate) (string, error) {
	subject, err := security.DistinguishedName(c.RawSubject)
	if err != nil || o.Names == nil {
		return subject, err
	}
	return o.Names.Name(subject)
}
