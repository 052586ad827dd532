package doctor

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"
)

// detectTLS tries ApiVersions over TLS. If the server uses TLS, a.TLS is set even if the request fails.
func (s *session) detectTLS(a *Answer) *conn {
	raw, err := s.connect(s.ctx, s.target.addr, s.target.port)
	if err != nil {
		return nil
	}
	defer raw.Close()
	secured, err := s.handshakeTLS(raw)
	if err != nil {
		var header tls.RecordHeaderError
		switch {
		case errors.As(err, &header):
			if string(header.RecordHeader[:]) == "HTTP/" {
				a.First = header.RecordHeader[:]
			}
		case strings.Contains(err.Error(), "tls: "):
			a.TLS, a.Kind = &TLS{Err: err.Error(), Asked: s.certRequested, Unsuitable: s.unsuitable}, Stranger
		}
		return nil
	}
	a.TLS, s.encrypted = s.certificate(secured), true
	a.First = nil
	c, err := s.versions(a, newestVersions)
	if err != nil {
		a.Kind = kindOf(err)
		if strings.Contains(err.Error(), "tls: ") { // with TLS 1.3 a rejected client certificate shows in the first read
			a.TLS.Err, a.TLS.Asked, a.TLS.Unsuitable = err.Error(), s.certRequested, s.unsuitable
		} else if isNoResponse(err) && s.speaksHTTP() || bytes.HasPrefix(a.First, []byte("HTTP/")) {
			a.Kind = HTTP
		}
		return nil
	}
	return c
}

// handshakeTLS performs the handshake, with the client certificate if there is one. It skips verification: an invalid server certificate is
// a separate finding, and the server must still be probed. A password is sent only if the client would accept the certificate (see
// maySendCredentials).
func (s *session) handshakeTLS(raw net.Conn) (*tls.Conn, error) {
	cfg := &tls.Config{}
	if s.tls != nil {
		cfg = s.tls.Clone()
	}
	own := cfg.Certificates
	cfg.InsecureSkipVerify = true
	cfg.GetClientCertificate = func(wanted *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		s.certRequested = true
		if len(own) == 0 {
			return &tls.Certificate{}, nil // none
		}
		if err := wanted.SupportsCertificate(&own[0]); err != nil {
			s.unsuitable = err.Error()
			return &tls.Certificate{}, nil
		}
		return &own[0], nil
	}
	if _, err := netip.ParseAddr(s.target.host); err != nil && cfg.ServerName == "" {
		cfg.ServerName = s.target.host
	}
	c := tls.Client(raw, cfg)
	_ = raw.SetDeadline(time.Now().Add(s.timeout))
	if err := c.HandshakeContext(s.ctx); err != nil {
		return nil, err
	}
	return c, nil
}

func (s *session) certificate(c *tls.Conn) *TLS {
	chain := c.ConnectionState().PeerCertificates
	if len(chain) == 0 {
		return &TLS{}
	}
	leaf := chain[0]
	t := &TLS{Asked: s.certRequested, Names: leaf.DNSNames, NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter}
	for _, ip := range leaf.IPAddresses {
		t.Names = append(t.Names, ip.String())
	}
	host := s.target.host
	options := x509.VerifyOptions{Intermediates: x509.NewCertPool(), CurrentTime: s.now()}
	if s.tls != nil {
		options.Roots = s.tls.RootCAs
		if s.tls.ServerName != "" {
			host = s.tls.ServerName
		}
	}
	if err := leaf.VerifyHostname(host); err != nil {
		t.NameErr = err.Error()
	}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	// The leaf certificate's validity period is a separate finding, so it is excluded from this check.
	if options.CurrentTime.Before(leaf.NotBefore) || options.CurrentTime.After(leaf.NotAfter) {
		options.CurrentTime = leaf.NotAfter.Add(-time.Second)
	}
	if _, err := leaf.Verify(options); err != nil {
		t.Trust, t.TrustErr = trustOf(leaf, err), err.Error()
	}
	return t
}

func trustOf(leaf *x509.Certificate, err error) Trust {
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &unknown) && leaf.CheckSignatureFrom(leaf) == nil, errors.As(err, &unknown) && bytes.Equal(leaf.RawIssuer, leaf.RawSubject):
		return SelfSigned
	case errors.As(err, &unknown):
		return UnknownAuthority
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return ExpiredAuthority
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return NotForServers
	}
	return Untrusted
}

// problem reports whether a client that verifies the certificate would reject it.
func (t *TLS) problem(now time.Time) bool {
	return t.NameErr != "" || t.Trust != Trusted || now.Before(t.NotBefore) || now.After(t.NotAfter)
}
