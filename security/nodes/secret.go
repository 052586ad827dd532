package nodes

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"

	"github.com/streambus/streambus/internal/text/textfile"
)

// Secret is what all nodes of a cluster share. While it is being exchanged a node knows two: it accepts both.
type Secret struct {
	keys    [][]byte
	private atomic.Pointer[[nonceBytes]byte] // replaces the keys while they are revoked
}

const (
	leastSecret = 16 // characters
	maxSecrets  = 2
)

// ParseSecret reads the content of a secret's file: a line with the secret, and during an exchange a second line with the other one.
// Empty lines and lines that begin with # are left out. Errors never show the content.
//
// Releases up to 0.5.0 never decode UTF-16, and must derive the same key. So it is decoded only if the file's bytes are not a valid secret,
// or if it has a comment, which would otherwise count as a secret.
func ParseSecret(file []byte) (*Secret, error) {
	s, err := parseSecret(file)
	if text, decodeErr := textfile.Decode(file); decodeErr == nil && (err != nil || commentLine.Match(text)) {
		return parseSecret(text)
	}
	return s, err
}

var commentLine = regexp.MustCompile(`(^|[\r\n])\s*#`)

func parseSecret(file []byte) (*Secret, error) {
	s := &Secret{}
	file = bytes.TrimPrefix(file, []byte("\ufeff"))
	for _, line := range bytes.FieldsFunc(file, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		if len(line) < leastSecret {
			return nil, fmt.Errorf("a secret has %d characters, but needs at least %d: generate one with `openssl rand -hex 32`", len(line), leastSecret)
		}
		key := sha256.Sum256(line)
		s.keys = append(s.keys, key[:])
	}
	switch {
	case len(s.keys) == 0:
		return nil, errors.New("the file contains no secret: generate one with `openssl rand -hex 32`")
	case len(s.keys) > maxSecrets:
		return nil, fmt.Errorf("the file contains %d secrets, at most %d are allowed", len(s.keys), maxSecrets)
	}
	return s, nil
}

// SecretOf makes a secret of a user and a password. The password may be a weak one, so it is stretched.
func SecretOf(user, password string) (*Secret, error) {
	key, err := pbkdf2.Key(sha256.New, password, []byte("streambus node "+user), 200_000, sha256.Size)
	return &Secret{keys: [][]byte{key}}, err
}

// With returns a secret that also accepts the previous one, unless it has two already. previous may be nil.
func (s *Secret) With(previous *Secret) *Secret {
	if previous == nil || len(s.keys) == maxSecrets {
		return s
	}
	return &Secret{keys: [][]byte{s.keys[0], previous.keys[0]}}
}

// SetRevoked revokes the secret, or restores it. While it is revoked, the node can authenticate only to itself.
func (s *Secret) SetRevoked(revoked bool) {
	if revoked {
		s.private.Store(new(nonce()))
	} else {
		s.private.Store(nil)
	}
}

func (s *Secret) validKeys() [][]byte {
	if key := s.private.Load(); key != nil {
		return [][]byte{key[:]}
	}
	return s.keys
}

// String hides the secret, and so does every way of printing it.
func (s *Secret) String() string { return "[hidden]" }

// GoString is as String.
func (s *Secret) GoString() string { return s.String() }

// Format is as String.
func (s *Secret) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(s.String())) }
