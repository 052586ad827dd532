package main

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"testing"
)

func TestCertificatesWithNegativeSerialNumbersParse(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7b)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	// Go can't create such a certificate, so set the sign bit of the encoded INTEGER.
	certificate, err := x509.ParseCertificate(bytes.Replace(der, []byte{2, 1, 0x7b}, []byte{2, 1, 0xfb}, 1))
	if err != nil || certificate.SerialNumber.Int64() != -5 {
		t.Fatal(certificate, err)
	}
}
