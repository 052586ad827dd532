package security

import (
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// Scram is a login by SCRAM (RFC 5802, RFC 7677), in which neither side shows the password. It takes two messages. There is no channel
// binding, as in Kafka.
type Scram struct {
	mechanism ScramMechanism
	accounts  ScramAccounts
	nonce     string // ours

	// after the first message
	user        string
	account     ScramAccount
	exists      bool
	byToken     bool
	clientNonce string
	signed      string // what both sides sign, as far as it is known
	over        bool
}

// ScramAccounts is where Scram finds users.
type ScramAccounts struct {
	// Find returns the account of a user, or that of a delegation token whose id is the name.
	Find func(name string, token bool) (ScramAccount, bool)
	// Unknown is the key from which the salts of unknown users are made. It must be the same on all nodes.
	Unknown config.Secret
}

// ScramAccount is a credential and who logs in with it.
type ScramAccount struct {
	Credential ScramCredential
	Principal  Principal
	Expires    time.Time  // zero if it doesn't
	Validity   Credential // becomes Login.Credential; may be nil
}

// NewScram begins a login. The nonce is random, printable and without commas.
func NewScram(m ScramMechanism, accounts ScramAccounts, nonce string) *Scram {
	return &Scram{mechanism: m, accounts: accounts, nonce: nonce}
}

// Step is Mechanism.Step.
func (s *Scram) Step(now time.Time, message []byte) ([]byte, *Login, error) {
	if s.over {
		return nil, nil, errLoginOver
	}
	if s.signed == "" {
		answer, err := s.first(now, string(message))
		s.over = err != nil
		return answer, nil, err
	}
	s.over = true
	answer, err := s.final(string(message))
	if err != nil {
		return nil, nil, WithUser(err, s.user)
	}
	login := &Login{Principal: s.account.Principal, Expires: s.account.Expires, ByToken: s.byToken, Credential: s.account.Validity}
	if s.byToken {
		login.TokenID = s.user
	}
	return answer, login, nil
}

// VerifyPassword authenticates a user, or else a delegation token, by a clear-text password, for protocols without a SCRAM exchange. It returns
// nil if the password is wrong. The caller checks the expiry.
func (s *Scram) VerifyPassword(name string, password config.Secret) *Login {
	for _, token := range []bool{false, true} {
		account, ok := s.accounts.Find(name, token)
		if !ok {
			continue
		}
		stored := account.Credential
		if given, err := NewScramCredential(s.mechanism, password, stored.Salt, stored.Iterations); err == nil && given.StoredKey.Equal(stored.StoredKey) {
			return &Login{Principal: account.Principal, Expires: account.Expires, ByToken: token, Credential: account.Validity}
		}
	}
	return nil
}

// Knows reports whether a name is that of a user or a delegation token.
func (s *Scram) Knows(name string) bool {
	_, user := s.accounts.Find(name, false)
	_, token := s.accounts.Find(name, true)
	return user || token
}

// first answers "n,,n=user,r=nonce" with the salt.
func (s *Scram) first(now time.Time, message string) ([]byte, error) {
	m, err := parseClientFirst(message)
	if err != nil {
		return nil, err
	}
	s.byToken, s.clientNonce = m.token, m.nonce
	s.account, s.exists = s.accounts.Find(m.user, m.token)
	if s.exists {
		s.user = m.user
	}
	if m.as != "" && m.as != m.user {
		return nil, WithUser(errOtherUser, s.user)
	}
	if s.exists && !s.account.Expires.IsZero() && !now.Before(s.account.Expires) {
		s.exists = false
	}
	if !s.exists {
		s.account = ScramAccount{Credential: madeUpCredential(s.mechanism, s.accounts.Unknown, m.user)}
	}
	c := s.account.Credential
	answer := fmt.Sprintf("r=%s%s,s=%s,i=%d", m.nonce, s.nonce, base64.StdEncoding.EncodeToString(c.Salt), c.Iterations)
	s.signed = m.bare + "," + answer
	return []byte(answer), nil
}

// final answers "c=biws,r=nonce,p=proof" with the server's own proof that it knows the credential.
func (s *Scram) final(message string) ([]byte, error) {
	end := strings.LastIndex(message, ",p=")
	if end < 0 {
		return nil, refused("the final SCRAM message has no proof")
	}
	fields := strings.Split(message[:end], ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "c=") || !strings.HasPrefix(fields[1], "r=") {
		return nil, refused("malformed final SCRAM message")
	}
	// librdkafka before 2.6.1 sends the client's part of the nonce twice.
	nonce := s.clientNonce + s.nonce
	if got := fields[1][2:]; got != nonce && got != s.clientNonce+nonce {
		return nil, refused("nonce mismatch in the final SCRAM message")
	}
	proof, err := base64.StdEncoding.DecodeString(message[end+3:])
	if err != nil {
		return nil, refused("the proof is not base64")
	}
	signed := s.signed + "," + message[:end]
	stored, server := s.account.Credential.StoredKey.Reveal(), s.account.Credential.ServerKey.Reveal()
	clientKey := s.mechanism.hmac([]byte(stored), signed)
	if len(proof) != len(clientKey) {
		return nil, refused("invalid proof length of %d bytes", len(proof))
	}
	subtle.XORBytes(clientKey, clientKey, proof)
	h := s.mechanism.hash()()
	h.Write(clientKey)
	matches := subtle.ConstantTimeCompare(h.Sum(nil), []byte(stored)) == 1
	switch {
	case !s.exists:
		return nil, refused("there is no such user, or its token has expired")
	case !matches:
		return nil, refused("the password is wrong")
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(s.mechanism.hmac([]byte(server), signed))), nil
}

// clientFirst is a client's first message.
type clientFirst struct {
	as    string // whom it wants to act as; empty if that is not said
	user  string
	nonce string
	token bool   // the user is the id of a delegation token
	bare  string // the part that is signed
}

func parseClientFirst(message string) (m clientFirst, err error) {
	as, bare, ok := cutGS2Header(message)
	if !ok {
		return m, refused("invalid GS2 header in the first SCRAM message; channel binding is not supported")
	}
	fields := strings.Split(bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") {
		return m, refused("malformed first SCRAM message")
	}
	m = clientFirst{as: as, nonce: fields[1][2:], bare: bare}
	if m.user, ok = saslName(fields[0][2:]); !ok {
		return m, refused("the user's name is malformed")
	}
	if m.nonce == "" || strings.ContainsFunc(m.nonce, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return m, refused("the client's nonce is malformed")
	}
	for _, f := range fields[2:] {
		name, value, ok := strings.Cut(f, "=")
		if !ok || name == "" {
			return m, refused("malformed SCRAM extension")
		}
		if name == "tokenauth" { // KIP-48
			m.token = strings.EqualFold(value, "true")
		}
	}
	return m, nil
}

// cutGS2Header cuts "n,a=NAME," off a message: the client does not bind the login to a TLS channel, and may say whom it wants to act
// as. "y" says that it could if the server did.
func cutGS2Header(message string) (as, rest string, ok bool) {
	binding, message, _ := strings.Cut(message, ",")
	as, rest, ok = strings.Cut(message, ",")
	if !ok || binding != "n" && binding != "y" {
		return "", "", false
	}
	if as == "" {
		return "", rest, true
	}
	if !strings.HasPrefix(as, "a=") {
		return "", "", false
	}
	as, ok = saslName(as[2:])
	return as, rest, ok
}

// saslName reads a name in which commas are written as =2C and equal signs as =3D.
func saslName(text string) (string, bool) {
	name := strings.NewReplacer("=2C", ",", "=3D", "=").Replace(text)
	malformed := strings.Count(text, "=") != strings.Count(text, "=2C")+strings.Count(text, "=3D")
	return name, name != "" && !malformed && !strings.Contains(name, "\x00")
}
