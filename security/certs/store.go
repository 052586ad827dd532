package certs

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"

	"github.com/streambus/streambus/internal/text/textfile"
)

// Which password is wrong, or missing.
var (
	errPassword      = errors.New("the password is wrong")
	errKeyPassword   = errors.New("the password of its key is wrong")
	errNoKeyPassword = errors.New("its key is encrypted, and there is no password for it")
)

var errDamaged = errors.New("it is corrupt")

// store is what a key store or a trust store has in it.
type store struct {
	keys    []keyEntry
	trusted []*x509.Certificate // what was put there to be trusted
}

// keyEntry is a private key with its certificates, its own first.
type keyEntry struct {
	key   any // nil if only certificates were wanted
	chain []*x509.Certificate
}

// access is how a store is opened.
type access struct {
	store, key string // passwords; the same if only one is set
	// certificates: no keys are wanted, so their password is not needed. Without the store's password its checksum is not checked, as in Java.
	certificates bool
}

// trust returns the certificates that a trust store makes trusted. As in Java these are also those of its own keys, because people use one
// file for both. The other certificates of a key's chain are not.
func (s *store) trust() []*x509.Certificate {
	trusted := s.trusted
	for _, k := range s.keys {
		trusted = append(trusted, k.chain[0])
	}
	return trusted
}

// readStore reads a store of any format. Like Java, it looks at the content and not at the type that is configured.
func readStore(data []byte, a access) (s *store, err error) {
	defer func() { // the modules that read stores expect good ones
		if recover() != nil {
			s, err = nil, errDamaged
		}
	}()
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return nil, errors.New("it is empty")
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return readJKS(data, a)
	case bytes.HasPrefix(data, []byte{0xce, 0xce, 0xce, 0xce}):
		return nil, errors.New("it is a JCEKS store, which is not supported: convert it with keytool -importkeystore -deststoretype PKCS12")
	case data[0] == 0x30:
		return readPKCS12(data, a)
	case bytes.Contains(data, []byte("-BEGIN ")):
		return readPEM(data, a)
	}
	if text, err := textfile.Decode(data); err == nil && bytes.Contains(text, []byte("-BEGIN ")) {
		return readPEM(text, a)
	}
	return nil, errors.New("it is neither JKS nor PKCS12 nor PEM")
}

func parseCertificate(der []byte) (*x509.Certificate, error) {
	var first asn1.RawValue // openssl's trusted certificates have more behind it
	if _, err := asn1.Unmarshal(der, &first); err != nil {
		return nil, errDamaged
	}
	c, err := x509.ParseCertificate(first.FullBytes)
	if err != nil {
		return nil, fmt.Errorf("it has a certificate that can't be read: %w", err)
	}
	return c, nil
}

// parseKey reads a private key in PKCS #8, or in the older forms of RSA and EC keys.
func parseKey(der []byte) (any, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err == nil {
		return key, nil
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	return nil, fmt.Errorf("it has a key that can't be read: %w", err)
}

// fits tells whether a certificate belongs to a private key.
func fits(key any, c *x509.Certificate) bool {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return false
	}
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(c.PublicKey)
}
