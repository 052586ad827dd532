package certs

import (
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/security"
)

// Credential returns the credential of a client that has presented chain, leaf first, in a TLS handshake. It is valid until a certificate of
// the chain expires or the listener's trust store stops trusting it.
func (t *TLS) Credential(chain []*x509.Certificate) security.Credential {
	return &clientChain{listener: t, chain: chain}
}

// clientChain caches its last verification: signatures are checked again only after the stores were reloaded or a certificate has expired.
type clientChain struct {
	listener *TLS
	chain    []*x509.Certificate

	mu           sync.Mutex
	verifiedWith *loaded
	expires      time.Time
}

// Check implements security.Credential.
func (c *clientChain) Check(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	stores := c.listener.current.Load()
	if stores == c.verifiedWith && !now.After(c.expires) {
		return nil
	}
	intermediates := x509.NewCertPool()
	for _, certificate := range c.chain[1:] {
		intermediates.AddCert(certificate)
	}
	paths, err := c.chain[0].Verify(x509.VerifyOptions{
		Roots: stores.server.ClientCAs, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return fmt.Errorf("client certificate is not valid: %w", err)
	}
	c.verifiedWith = stores
	c.expires = c.chain[0].NotAfter
	for _, certificate := range paths[0] {
		if certificate.NotAfter.Before(c.expires) {
			c.expires = certificate.NotAfter
		}
	}
	return nil
}
