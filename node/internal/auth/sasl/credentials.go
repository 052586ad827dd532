package sasl

import (
	"encoding/hex"
	"sync"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/security"
)

// plainUsers are the users of one listener's PLAIN mechanism. They follow dynamic changes of sasl.jaas.config.
type plainUsers struct {
	view     config.View
	file     security.JAASFile
	listener string

	mu     sync.Mutex
	parsed string // the value of sasl.jaas.config that find was built from
	find   func(user string) (config.Secret, bool)
}

func (u *plainUsers) password(user string) (config.Secret, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if text := u.view.Secret("sasl.jaas.config").Reveal(); u.find == nil || text != u.parsed {
		modules, _ := loginModules(u.view, u.file, u.listener, security.PlainMechanism) // Builder.Check has validated it
		u.parsed = text
		u.find = security.PlainPasswords(modules)
	}
	return u.find(user)
}

// plainLogin is one authentication by PLAIN, and afterwards its credential.
type plainLogin struct {
	users     *plainUsers
	directory *ldap.Directory // may be nil
	user      string
	password  config.Secret
}

// Directory returns the directory that Step may wait for, or nil.
func (p *plainLogin) Directory() *ldap.Directory { return p.directory }

// Step implements security.Mechanism.
func (p *plainLogin) Step(now time.Time, message []byte) ([]byte, *security.Login, error) {
	plain := security.Plain{Password: func(user string) (password config.Secret, ok bool) {
		p.user = user
		p.password, ok = p.users.password(user)
		return p.password, ok
	}}
	if p.directory != nil {
		plain.Directory = p.directory.Authenticate
	}
	response, login, err := plain.Step(now, message)
	if login != nil && login.Credential == nil {
		login.Credential = p
	}
	return response, login, err
}

// Check implements security.Credential.
func (p *plainLogin) Check(time.Time) error {
	if current, ok := p.users.password(p.user); !ok || !current.Equal(p.password) {
		return security.ErrCredentialRevoked
	}
	return nil
}

// Fingerprint returns a value that changes with the password.
func (p *plainLogin) Fingerprint() config.Secret { return p.password }

// CurrentCredential returns the credential that a PLAIN or SCRAM user would have after authenticating now, or nil for any other user.
func (b *Builder) CurrentCredential(m broker.LoginMechanism, user string) security.Credential {
	if scram, ok := security.ScramMechanismNamed(m.Name); ok {
		account, _ := b.accounts(scram).Find(user, false)
		return account.Validity
	}
	if plain, ok := m.Begin().(*plainLogin); ok {
		if password, ok := plain.users.password(user); ok {
			return &plainLogin{users: plain.users, user: user, password: password}
		}
	}
	return nil
}

// Scram returns the function that begins an authentication by SCRAM. Its users and delegation tokens belong to the cluster, not to a listener.
func (b *Builder) Scram(m security.ScramMechanism) func() security.Mechanism {
	return func() security.Mechanism {
		var nonce [16]byte
		b.o.Env.Rand.Read(nonce[:])
		return security.NewScram(m, b.accounts(m), hex.EncodeToString(nonce[:]))
	}
}

// scramUser is valid while the metadata has the same key for the user.
type scramUser struct {
	image     func() *controller.Image
	name      string
	mechanism security.ScramMechanism
	storedKey config.Secret
}

// Check implements security.Credential.
func (u *scramUser) Check(time.Time) error {
	if current := u.image().ScramCredential(u.name, u.mechanism); current == nil || !current.StoredKey.Equal(u.storedKey) {
		return security.ErrCredentialRevoked
	}
	return nil
}

// Fingerprint returns a value that changes with the password and its salt.
func (u *scramUser) Fingerprint() config.Secret { return u.storedKey }

// delegationToken follows the token's expiry in the metadata, which ExpireDelegationToken may bring forward.
type delegationToken struct {
	image func() *controller.Image
	id    string
}

// Check implements security.Credential.
func (t *delegationToken) Check(now time.Time) error {
	switch current := t.image().Token(t.id); {
	case current == nil:
		return security.ErrCredentialRevoked
	case now.UnixMilli() >= current.Expiry:
		return security.ErrCredentialExpired
	}
	return nil
}
