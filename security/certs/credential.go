package certs

import (
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/security"
)

// Credential returns the credential of a client that has presented chain, leaf first, in a TLS handshake. It is valid until a certificate of
// the chain expires, the listener stops trusting it, or its user is removed from the clients CA.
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
	ofClientCA   bool // the trust store does not trust it
}

// Check implements security.Credential.
func (c *clientChain) Check(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if stores := c.listener.current.Load(); stores != c.verifiedWith || now.After(c.expires) {
		if err := c.verify(stores, now); err != nil {
			return fmt.Errorf("client certificate is not valid: %w", err)
		}
	}
	if leaf := c.chain[0]; c.ofClientCA && !c.listener.o.View.ClientCAAccepts(leaf.Subject.CommonName, leaf.NotBefore) {
		return errUnknownUser
	}
	return nil
}

func (c *clientChain) verify(stores *loaded, now time.Time) error {
	intermediates := x509.NewCertPool()
	for _, certificate := range c.chain[1:] {
		intermediates.AddCert(certificate)
	}
	options := x509.VerifyOptions{
		Roots: stores.client.RootCAs, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	paths, err := c.chain[0].Verify(options)
	c.ofClientCA = err != nil && stores.clientCA != nil
	if c.ofClientCA {
		options.Roots = stores.clientCA
		paths, err = c.chain[0].Verify(options)
	}
	if err != nil {
		return err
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
