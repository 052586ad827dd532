package security

import (
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// PlainMechanism is the name of the mechanism of Plain.
const PlainMechanism = "PLAIN"

// Plain is a login with a name and a password in clear text (RFC 4616). It is one message.
type Plain struct {
	// Password returns the password of a user, or false for one that does not exist.
	Password func(user string) (config.Secret, bool)
	// Directory authenticates the users that Password does not know. It may be nil, and never receives an empty password.
	Directory func(now time.Time, user string, password config.Secret) (*Login, error)
}

// Step is Mechanism.Step.
func (p *Plain) Step(now time.Time, message []byte) ([]byte, *Login, error) {
	parts := strings.SplitN(string(message), "\x00", 5)
	if len(parts) != 3 {
		return nil, nil, refusedPublicly("Invalid SASL/PLAIN response: expected 3 tokens, got %d", min(len(parts), 4))
	}
	as, user, password := parts[0], parts[1], parts[2]
	if user == "" {
		return nil, nil, refusedPublicly("Authentication failed: username not specified")
	}
	want, exists := p.Password(user)
	known := ""
	if exists {
		known = user
	}
	if password == "" {
		return nil, nil, WithUser(refusedPublicly("Authentication failed: password not specified"), known)
	}
	if !exists && p.Directory != nil {
		if as != "" && as != user {
			return nil, nil, errOtherUser
		}
		login, err := p.Directory(now, user, config.NewSecret(password))
		if err != nil {
			return nil, nil, err
		}
		return []byte{}, login, nil
	}
	if !exists || !want.Equal(config.NewSecret(password)) {
		return nil, nil, WithUser(refusedPublicly("Authentication failed: Invalid username or password"), known)
	}
	if as != "" && as != user {
		return nil, nil, WithUser(errOtherUser, user)
	}
	return []byte{}, &Login{Principal: User(user)}, nil
}

var errOtherUser = refusedPublicly("Authentication failed: Client requested an authorization id that is different from username")
