// Package clientca issues and checks client certificates, in the Secret keys that Strimzi uses. It works on the data of Secrets, and has no
// access to Kubernetes or to the clock. Package resources stores the results.
package clientca

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Keys of a CA's Secret. The certificates of all keys that end in .crt are trusted.
const (
	CACertificate = "ca.crt"
	CAKey         = "ca.key"
)

const (
	caValidity = 10 * 365 * 24 * time.Hour
	// caRenewal precedes the expiry by far, so that an operator that is down for weeks causes no outage.
	caRenewal = 90 * 24 * time.Hour
)

// Data is the data of a Secret.
type Data = map[string][]byte

// CA signs certificates.
type CA struct {
	certificate *x509.Certificate
	key         crypto.Signer
	trusted     []*x509.Certificate
}

// Generate stores a new CA in data.
func Generate(data Data, name string, now time.Time) error {
	key, text, err := newKey(3072)
	if err != nil {
		return err
	}
	data[CAKey] = text
	data[CACertificate], err = selfSign(&x509.Certificate{Subject: pkix.Name{CommonName: name}}, key, now)
	return err
}

func selfSign(like *x509.Certificate, key crypto.Signer, now time.Time) ([]byte, error) {
	template := &x509.Certificate{
		Subject: like.Subject, RawSubject: like.RawSubject, SubjectKeyId: like.SubjectKeyId,
		NotBefore: now.Add(-24 * time.Hour), NotAfter: now.Add(caValidity),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return encode(der), err
}

// Trust adds certificates to data, unless it has a CA with the same name and key.
func Trust(data Data, certificates []byte) {
	for _, c := range parse(certificates) {
		same := func(o *x509.Certificate) bool {
			return slices.Equal(o.RawSubject, c.RawSubject) && slices.Equal(o.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
		}
		if !slices.ContainsFunc(parse(Certificates(data)), same) {
			data[fmt.Sprintf("ca-%.4x.crt", sha256.Sum256(c.Raw))] = encode(c.Raw)
		}
	}
}

// Certificates returns all certificates of a CA's Secret, in PEM format.
func Certificates(data Data) (text []byte) {
	for _, key := range slices.Sorted(maps.Keys(data)) {
		if strings.HasSuffix(key, ".crt") {
			for _, c := range parse(data[key]) {
				text = append(text, encode(c.Raw)...)
			}
		}
	}
	return text
}

// Open reads a CA. If it is self-signed and expires soon, Open renews it in data. It keeps its name and key, so its certificates stay valid.
func Open(data Data, now time.Time) (*CA, error) {
	pair, err := tls.X509KeyPair(data[CACertificate], data[CAKey])
	if err != nil {
		return nil, err
	}
	c, key := pair.Leaf, pair.PrivateKey.(crypto.Signer)
	if !c.IsCA {
		return nil, errors.New("the first certificate is not that of a CA")
	}
	if c.NotAfter.Sub(now) < caRenewal && c.CheckSignatureFrom(c) == nil {
		renewed, err := selfSign(c, key, now)
		if err != nil {
			return nil, err
		}
		for _, other := range pair.Certificate[1:] {
			renewed = append(renewed, encode(other)...)
		}
		data[CACertificate] = renewed
		return Open(data, now)
	}
	if now.After(c.NotAfter) {
		return nil, fmt.Errorf("the certificate expired on %s", c.NotAfter.Format(time.DateOnly))
	}
	return &CA{c, key, parse(Certificates(data))}, nil
}

// Expires returns the end of the CA's validity.
func (ca *CA) Expires() time.Time { return ca.certificate.NotAfter }

func newKey(bits int) (*rsa.PrivateKey, []byte, error) {
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func encode(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// parse skips the blocks that are not certificates, as a TLS library does.
func parse(text []byte) (certificates []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, c)
		}
	}
	return certificates
}
