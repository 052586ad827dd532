package security

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"math/big"

	"github.com/streambus/streambus/internal/config"
)

// ScramMechanism is a kind of SCRAM, with Kafka's numbers.
type ScramMechanism int8

// Kinds of SCRAM.
const (
	ScramSHA256 ScramMechanism = 1
	ScramSHA512 ScramMechanism = 2
)

// Iterations that a credential may have. Fewer are too easy to guess, and more let an attacker keep the clients busy.
const (
	MinScramIterations = 4096
	MaxScramIterations = 16384
)

// ScramMechanismNamed finds a mechanism by its name.
func ScramMechanismNamed(name string) (ScramMechanism, bool) {
	for _, m := range []ScramMechanism{ScramSHA256, ScramSHA512} {
		if m.String() == name {
			return m, true
		}
	}
	return 0, false
}

func (m ScramMechanism) String() string {
	switch m {
	case ScramSHA256:
		return "SCRAM-SHA-256"
	case ScramSHA512:
		return "SCRAM-SHA-512"
	}
	return "UNKNOWN"
}

// Known tells whether the number is one of a mechanism.
func (m ScramMechanism) Known() bool { return m == ScramSHA256 || m == ScramSHA512 }

func (m ScramMechanism) hash() func() hash.Hash {
	if m == ScramSHA512 {
		return sha512.New
	}
	return sha256.New
}

func (m ScramMechanism) hmac(key []byte, text string) []byte {
	mac := hmac.New(m.hash(), key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// ScramCredential is what a server keeps of a password: enough to check a client, not enough to log in as it.
type ScramCredential struct {
	Salt       []byte
	StoredKey  config.Secret // bytes
	ServerKey  config.Secret // bytes
	Iterations int32
}

// NewScramCredential makes the credential of a password.
func NewScramCredential(m ScramMechanism, password config.Secret, salt []byte, iterations int32) (ScramCredential, error) {
	salted, err := pbkdf2.Key(m.hash(), password.Reveal(), salt, int(iterations), m.hash()().Size())
	if err != nil {
		return ScramCredential{}, err
	}
	return ScramCredentialOf(m, salted, salt, iterations), nil
}

// ScramCredentialOf makes a credential of what a client has computed from the password, the salt and the iterations.
func ScramCredentialOf(m ScramMechanism, saltedPassword, salt []byte, iterations int32) ScramCredential {
	h := m.hash()()
	h.Write(m.hmac(saltedPassword, "Client Key"))
	return ScramCredential{
		Salt: salt, StoredKey: config.NewSecret(string(h.Sum(nil))),
		ServerKey: config.NewSecret(string(m.hmac(saltedPassword, "Server Key"))), Iterations: iterations,
	}
}

// madeUpCredential is one that no password fits. The salt of a name is always the same, and looks like those of Kafka's tools: the
// digits and letters of a random number. So nobody can tell users that exist from others.
func madeUpCredential(m ScramMechanism, key config.Secret, name string) ScramCredential {
	digest := m.hmac([]byte(key.Reveal()), name)
	number := new(big.Int).SetBytes(digest[:17])
	salt := number.Rsh(number, 6).Text(36) // 130 bits
	nothing := config.NewSecret(string(make([]byte, len(digest))))
	return ScramCredential{Salt: []byte(salt), StoredKey: nothing, ServerKey: nothing, Iterations: MinScramIterations}
}
