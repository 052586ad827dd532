package certs

// The clients CA is a second source of trust, for client certificates only. Unlike the trust store, it is not sufficient: the certificate's
// user must also have a dynamic config. So removing a user needs no revocation list, and a lost config denies access.

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/streambus/streambus/internal/config"
)

const clientCAProperty = "ssl.client.ca.certificates"

var errUnknownUser = errors.New("the certificate's user was removed or has a newer credential: see ssl.client.ca.user.NAME")

// clientCA returns the clients CA of a listener. One with a trust store of its own does not inherit it.
func clientCA(v config.View) string {
	if (v.Own("ssl.truststore.location") || v.Own("ssl.truststore.certificates")) && !v.Own(clientCAProperty) {
		return ""
	}
	return v.String(clientCAProperty)
}

// addClientCA lets the server side of l accept the certificates of the clients CA.
func (t *TLS) addClientCA(l *loaded, certificates string) (err error) {
	if certificates == "" || !t.o.Clients || l.server.ClientAuth == tls.NoClientCert {
		return nil
	}
	l.clientCA = x509.NewCertPool()
	l.clientCA.AppendCertsFromPEM([]byte(certificates)) // validated by package config
	if l.client.RootCAs != nil {
		l.server.ClientCAs = l.client.RootCAs.Clone()
	} else if l.server.ClientCAs, err = x509.SystemCertPool(); err != nil {
		return err
	}
	l.server.ClientCAs.AppendCertsFromPEM([]byte(certificates))
	l.server.VerifyConnection = func(s tls.ConnectionState) error { // also runs for a resumed session
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		if err := t.Credential(s.PeerCertificates).Check(t.o.Env.Clock.Now()); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
	return nil
}
