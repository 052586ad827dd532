package clientca

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"time"

	"software.sslmate.com/src/go-pkcs12"
)

// Keys of a user's Secret, which also has CACertificate.
const (
	UserCertificate = "user.crt"
	UserKey         = "user.key"
	UserStore       = "user.p12"
	UserPassword    = "user.password"
)

// Issue stores a new key and certificate for CN=name in data. The key store keeps its password, because clients have that in their settings.
func (ca *CA) Issue(data Data, name string, notBefore, notAfter time.Time) error {
	key, keyText, err := newKey(2048)
	if err != nil {
		return err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: notBefore, NotAfter: notAfter, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, ca.certificate, key.Public(), ca.key)
	if err != nil {
		return err
	}
	data[CACertificate] = encode(ca.certificate.Raw)
	data[UserCertificate] = encode(der)
	data[UserKey] = keyText
	delete(data, UserStore)
	return ca.Complete(data)
}

// Complete adds the keys that derive from the user's key and certificate, if they are missing or the password has changed.
func (ca *CA) Complete(data Data) error {
	if len(data[CACertificate]) == 0 {
		data[CACertificate] = encode(ca.certificate.Raw)
	}
	if len(data[UserPassword]) == 0 {
		data[UserPassword] = []byte(rand.Text())
	}
	password := string(data[UserPassword])
	if _, _, _, err := pkcs12.DecodeChain(data[UserStore], password); len(data[UserStore]) > 0 && !errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return nil
	}
	pair, err := tls.X509KeyPair(data[UserCertificate], data[UserKey])
	if err == nil {
		data[UserStore], err = pkcs12.Modern2023.Encode(pair.PrivateKey, pair.Leaf, nil, password)
	}
	return err
}

// Current returns the certificate in data, or nil unless it is for CN=name and fits the key.
func Current(data Data, name string) *x509.Certificate {
	pair, err := tls.X509KeyPair(data[UserCertificate], data[UserKey])
	if err != nil || pair.Leaf.Subject.String() != "CN="+name {
		return nil
	}
	return pair.Leaf
}

// NeedsRenewal reports whether a certificate will be invalid at a time, and a new one would last longer.
func (ca *CA) NeedsRenewal(c *x509.Certificate, at time.Time) bool {
	if c.CheckSignatureFrom(ca.certificate) == nil {
		return at.After(c.NotAfter)
	}
	return !verifies(c, ca.trusted, at)
}

// TrustedBy reports whether a trust store in PEM format accepts the certificate.
func TrustedBy(c *x509.Certificate, store []byte) bool { return verifies(c, parse(store), c.NotBefore) }

func verifies(c *x509.Certificate, roots []*x509.Certificate, at time.Time) bool {
	pool := x509.NewCertPool()
	for _, root := range roots {
		pool.AddCert(root)
	}
	_, err := c.Verify(x509.VerifyOptions{Roots: pool, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return err == nil
}
