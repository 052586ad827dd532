package security

import (
	"crypto/hmac"
	"crypto/sha512"
	"encoding/base64"

	"github.com/streambus/streambus/internal/config"
)

// TokenHMAC returns the secret of a delegation token (KIP-48). Every node with the same delegation.token.secret.key computes the same one
// from the token's id, so that it is stored nowhere.
func TokenHMAC(key config.Secret, id string) []byte {
	mac := hmac.New(sha512.New, []byte(key.Reveal()))
	mac.Write([]byte(id))
	return mac.Sum(nil)
}

// TokenCredential returns the SCRAM credential of a delegation token: its password is the secret in base64.
func TokenCredential(m ScramMechanism, key config.Secret, id string) (ScramCredential, error) {
	password := config.NewSecret(base64.StdEncoding.EncodeToString(TokenHMAC(key, id)))
	return NewScramCredential(m, password, madeUpCredential(m, key, id).Salt, MinScramIterations)
}
