package certs

import (
	"crypto"
	"crypto/rsa"
	"io"
	"runtime"

	"github.com/streambus/streambus/internal/system/env"
)

// signing has a place for each signature that may be made at the same time: on half of the processors. A signature is most of what a TLS
// handshake costs. When all clients connect anew at once, the other half goes on serving records.
var signing = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// patientKey is a private key that waits for a place before it signs.
type patientKey struct{ crypto.Signer }

func (k patientKey) Sign(rand io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	env.Yield()
	return k.Signer.Sign(rand, digest, o)
}

// patientRSA also decrypts, which the cipher suites without forward secrecy need.
type patientRSA struct {
	patientKey
	key *rsa.PrivateKey
}

func (k patientRSA) Decrypt(rand io.Reader, message []byte, o crypto.DecrypterOpts) ([]byte, error) {
	signing <- struct{}{}
	defer func() { <-signing }()
	return k.key.Decrypt(rand, message, o)
}

// patient returns the key of a listener.
func patient(key crypto.Signer) crypto.Signer {
	if k, ok := key.(*rsa.PrivateKey); ok {
		return patientRSA{patientKey{k}, k}
	}
	return patientKey{key}
}
