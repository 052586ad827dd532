package nodes

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// The messages by which two nodes prove that they know the secret:
//
//	caller   node id (4 bytes), nonce (32)
//	called   node id (4 bytes), nonce (32)
//	caller   a proof (32) for each secret that it knows
//	called   a proof (32) for the first secret that both know
//
// A proof is the HMAC-SHA256, under the secret's key, of the prover's role, both node ids, both nonces, and the channel binding. The caller
// proves first, so connecting to a node yields no material for guessing a weak secret offline.

const (
	nonceBytes = 32
	proofBytes = sha256.Size
	firstBytes = 4 + nonceBytes
)

// ErrSecret: the other node does not know the secret.
var ErrSecret = errors.New("the other node has a different cluster.secret.file, or none")

var errMalformed = errors.New("malformed node authentication proof")

// exchange is what both ends know before they prove anything.
type exchange struct {
	secret         *Secret
	binding        []byte
	caller, called [firstBytes]byte // the first message of each
}

func (e *exchange) proof(key []byte, role string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte("streambus node " + role))
	h.Write(e.caller[:])
	h.Write(e.called[:])
	h.Write(e.binding)
	return h.Sum(nil)
}

func first(node int32, nonce [nonceBytes]byte) (b [firstBytes]byte) {
	binary.BigEndian.PutUint32(b[:], uint32(node))
	copy(b[4:], nonce[:])
	return b
}

// Caller is the side that has opened the connection.
type Caller struct{ e exchange }

// NewCaller begins a proof. binding identifies the connection, if both ends can know something of it that nobody else can choose.
func NewCaller(secret *Secret, node int32, nonce [nonceBytes]byte, binding []byte) *Caller {
	return &Caller{exchange{secret: secret, binding: binding, caller: first(node, nonce)}}
}

// First is the first message.
func (c *Caller) First() []byte { return c.e.caller[:] }

// Prove answers the called node's first message.
func (c *Caller) Prove(message []byte) ([]byte, error) {
	if len(message) != firstBytes {
		return nil, errMalformed
	}
	copy(c.e.called[:], message)
	var out []byte
	for _, key := range c.e.secret.validKeys() {
		out = append(out, c.e.proof(key, "caller")...)
	}
	return out, nil
}

// Check checks the called node's proof, and returns its id.
func (c *Caller) Check(message []byte) (node int32, err error) {
	for _, key := range c.e.secret.validKeys() {
		if hmac.Equal(message, c.e.proof(key, "called")) {
			return int32(binary.BigEndian.Uint32(c.e.called[:])), nil
		}
	}
	return 0, ErrSecret
}

// Called is the side that has accepted the connection.
type Called struct{ e exchange }

// NewCalled begins a proof with the caller's first message.
func NewCalled(secret *Secret, node int32, nonce [nonceBytes]byte, binding, message []byte) (*Called, error) {
	if len(message) != firstBytes {
		return nil, errMalformed
	}
	c := &Called{exchange{secret: secret, binding: binding, called: first(node, nonce)}}
	copy(c.e.caller[:], message)
	return c, nil
}

// First is the first message.
func (c *Called) First() []byte { return c.e.called[:] }

// Check checks the caller's proofs. It returns the caller's id and the last message.
func (c *Called) Check(message []byte) (node int32, answer []byte, err error) {
	if len(message) == 0 || len(message)%proofBytes != 0 || len(message) > maxSecrets*proofBytes {
		return 0, nil, errMalformed
	}
	for _, key := range c.e.secret.validKeys() {
		want := c.e.proof(key, "caller")
		for at := 0; at < len(message); at += proofBytes {
			if hmac.Equal(message[at:at+proofBytes], want) {
				return int32(binary.BigEndian.Uint32(c.e.caller[:])), c.e.proof(key, "called"), nil
			}
		}
	}
	return 0, nil, ErrSecret
}
