package admin

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

const (
	keyRotationInterval = time.Hour
	publishTimeout      = 2 * time.Second
	publishBackoff      = 10 * time.Second
)

// CatalogSigner signs catalog tokens, so that every node can verify them without their issuer.
//
// The private key exists only in the issuer's memory, and the public key is in the metadata. So no disk or backup yields a token, and
// the cluster needs no shared secret. A signature also covers the fingerprint of the user's credential, and becomes invalid when that
// changes. The token contains neither the fingerprint nor the public key, with which its holder could test passwords offline.
type CatalogSigner struct {
	Image  func() *controller.Image
	Submit func(context.Context, controller.Command) (any, error)
	// Credential returns a user's current credential, or nil.
	Credential func(m broker.LoginMechanism, user string) security.Credential
	// Failed receives the errors of Submit.
	Failed func(error)

	mu        sync.Mutex
	private   ed25519.PrivateKey
	public    controller.AddCatalogKey
	publishAt time.Time // the earliest time of the next attempt
}

// fingerprinted is the credential of a PLAIN or SCRAM user. An LDAP user has none: only a bind with the password detects a change.
// A signed token would thus outlive a password reset or a lockout. One with the encrypted password would reveal it to a holder of the key,
// even after the token has expired.
type fingerprinted interface {
	security.Credential
	Fingerprint() config.Secret
}

type catalogClaims struct {
	KeyID     string `json:"key"`
	Mechanism string `json:"mechanism"`
	User      string `json:"user"`
	Expires   int64  `json:"expires"` // in Unix milliseconds
}

var tokenEncoding = base64.RawURLEncoding.Strict()

func signedMessage(token, claims string, credential fingerprinted) []byte {
	return []byte(token + "." + claims + "." + credential.Fingerprint().Reveal())
}

// sign returns TOKEN.CLAIMS.SIGNATURE, or the token alone if the credential has no fingerprint.
func (s *CatalogSigner) sign(token string, verified verifiedLogin, now, expires time.Time) string {
	credential, ok := verified.login.Credential.(fingerprinted)
	if !ok {
		return token
	}
	id, key := s.signingKey(now, expires)
	text, _ := json.Marshal(catalogClaims{id, verified.mechanism, verified.login.Principal.Name, expires.UnixMilli()}) // no field can fail
	claims := tokenEncoding.EncodeToString(text)
	return token + "." + claims + "." + tokenEncoding.EncodeToString(ed25519.Sign(key, signedMessage(token, claims, credential)))
}

// signingKey returns a key that is valid until expires, and publishes it if the metadata lacks it. That fails without a quorum.
// Tokens then depend on their sessions until a later call succeeds.
func (s *CatalogSigner) signingKey(now, expires time.Time) (id string, key ed25519.PrivateKey) {
	s.mu.Lock()
	if s.public.Expires < expires.UnixMilli() {
		public, private, _ := ed25519.GenerateKey(nil) // the system's randomness cannot fail
		s.private = private
		s.public = controller.AddCatalogKey{ID: rand.Text(), Key: hex.EncodeToString(public), Expires: expires.Add(keyRotationInterval).UnixMilli()}
		s.publishAt = now
	}
	key = s.private
	command := s.public
	stored, _ := controller.CatalogKey(s.Image(), command.ID)
	publish := stored == "" && !now.Before(s.publishAt)
	if publish {
		s.publishAt = now.Add(publishBackoff)
	}
	s.mu.Unlock()
	if publish {
		ctx, cancel := context.WithTimeout(context.Background(), publishTimeout) // not the request's: other tokens need the key too
		defer cancel()
		if _, err := s.Submit(ctx, command); err != nil {
			s.Failed(err)
		}
	}
	return command.ID, key
}

// verify returns the login of an unexpired token whose signature matches a current credential of the sources, or nil.
func (s *CatalogSigner) verify(token string, sources *Sources, now time.Time) *security.Login {
	parts := strings.SplitN(token, ".", 3)
	if len(parts) != 3 {
		return nil
	}
	var claims catalogClaims
	if text, err := tokenEncoding.DecodeString(parts[1]); err != nil || json.Unmarshal(text, &claims) != nil {
		return nil
	}
	signature, err := tokenEncoding.DecodeString(parts[2])
	if err != nil || !sources.offers(claims.Mechanism) {
		return nil
	}
	stored, keyExpires := controller.CatalogKey(s.Image(), claims.KeyID)
	key, err := hex.DecodeString(stored)
	if err != nil || len(key) != ed25519.PublicKeySize || now.UnixMilli() >= min(claims.Expires, keyExpires) {
		return nil
	}
	for _, m := range sources.mechanisms() { // several listeners may have a PLAIN user of that name
		if m.Name != claims.Mechanism {
			continue
		}
		if c, ok := s.Credential(m, claims.User).(fingerprinted); ok && ed25519.Verify(key, signedMessage(parts[0], parts[1], c), signature) {
			return &security.Login{Principal: security.User(claims.User), Expires: time.UnixMilli(claims.Expires), Credential: c}
		}
	}
	return nil
}
