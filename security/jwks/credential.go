package jwks

import (
	"crypto"
	"fmt"
	"time"

	"github.com/streambus/streambus/security"
)

// signingKey is the credential of a token: an issuer revokes tokens by withdrawing the key that signed them.
type signingKey struct {
	issuer *Issuer
	key    crypto.PublicKey
}

// Check implements security.Credential. It uses the keys of the last successful refresh, and never waits for the issuer.
func (s *signingKey) Check(time.Time) error {
	set := s.issuer.keys.Load()
	for _, k := range set.keys {
		if public, ok := k.Key.(interface{ Equal(crypto.PublicKey) bool }); ok && public.Equal(s.key) {
			return s.issuer.checkAge(set)
		}
	}
	return fmt.Errorf("%w: the issuer has withdrawn the token's signing key", security.ErrCredentialRevoked)
}
